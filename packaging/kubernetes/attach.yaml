# Attaches topics from the store to a running cluster; see docs/kubernetes.md.
apiVersion: batch/v1
kind: Job
metadata: {name: tierfs-attach}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 150 # an interrupted attach removes its unused directories
      volumes:
        - {name: settings, configMap: {name: tierfs}}
        - {name: credentials, secret: {secretName: tierfs-credentials}}
      containers:
        - name: attach
          image: tierfs:0.11.0
          args: [attach, --bootstrap-server, "my-cluster-kafka-bootstrap:9092", --topic, orders]
          env:
            - {name: TIERFS_STORE_S3_ACCESS_KEY_FILE, value: /etc/tierfs-credentials/AWS_ACCESS_KEY_ID}
            - {name: TIERFS_STORE_S3_SECRET_KEY_FILE, value: /etc/tierfs-credentials/AWS_SECRET_ACCESS_KEY}
          volumeMounts:
            - {name: settings, mountPath: /etc/tierfs}
            - {name: credentials, mountPath: /etc/tierfs-credentials}
