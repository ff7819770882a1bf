# One Kafka node with tierfs, for a cluster without MutatingAdmissionPolicy. The chart provides the
# ConfigMap; see docs/kubernetes.md. For more nodes, raise replicas, and extend the voters and the
# replication factors.
apiVersion: v1
kind: Service
metadata: {name: kafka}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kafka}
  ports: [{name: kafka, port: 9092}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kafka}
spec:
  serviceName: kafka
  replicas: 1
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: kafka}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Gi}}}
  template:
    metadata: {labels: {app: kafka}}
    spec:
      terminationGracePeriodSeconds: 300 # for the broker's shutdown and then the unmount
      shareProcessNamespace: true
      enableServiceLinks: false # the image would take KAFKA_PORT for a setting
      securityContext: {fsGroup: 1000}
      volumes:
        - {name: settings, configMap: {name: tierfs}}
        - {name: credentials, secret: {secretName: tierfs-credentials}}
        - {name: sys, hostPath: {path: /sys}}
      initContainers:
        - name: tierfs-release # keeps the mount while tierfs restarts, stops last, and removes a dead mount
          image: tierfs:0.11.0
          restartPolicy: Always
          args: [release, /volume/log]
          env: [{name: TIERFS_POD, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]
          securityContext: {privileged: true, runAsUser: 0}
          volumeMounts: [{name: data, mountPath: /volume, mountPropagation: Bidirectional}]
        - name: tierfs
          image: tierfs:0.11.0
          restartPolicy: Always
          args: [mount, --sidecar, /volume/log]
          env:
            - {name: TIERFS_POD, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: TIERFS_STORE_S3_ACCESS_KEY_FILE, value: /etc/tierfs-credentials/AWS_ACCESS_KEY_ID}
            - {name: TIERFS_STORE_S3_SECRET_KEY_FILE, value: /etc/tierfs-credentials/AWS_SECRET_ACCESS_KEY}
          securityContext: {privileged: true, runAsUser: 0}
          resources: {requests: {memory: 768Mi}, limits: {memory: 1536Mi}}
          startupProbe: # delays the broker until the mount serves reads
            exec: {command: [tierfs, status, /volume/log]}
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 3600
          volumeMounts:
            - {name: data, mountPath: /volume, mountPropagation: Bidirectional}
            - {name: settings, mountPath: /etc/tierfs}
            - {name: credentials, mountPath: /etc/tierfs-credentials}
            - {name: sys, mountPath: /sys}
      containers:
        - name: kafka
          image: apache/kafka:4.4.0
          env:
            - {name: TIERFS_BROKER, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: KAFKA_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: KAFKA_LOG_DIRS, value: /volume/log}
            - {name: KAFKA_METADATA_LOG_DIR, value: /volume/metadata}
            - {name: KAFKA_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9093"}
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "PLAINTEXT://$(POD_IP):9092"}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "0@kafka-0.kafka.$(NAMESPACE).svc.cluster.local:9093"}
            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_TRANSACTION_STATE_LOG_MIN_ISR, value: "1"}
          readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /volume, mountPropagation: HostToContainer}]
