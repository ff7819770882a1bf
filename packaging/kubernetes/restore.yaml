# Restores a log directory onto the claim of a stopped broker; see docs/kubernetes.md.
apiVersion: v1
kind: Pod
metadata: {name: tierfs-restore}
spec:
  restartPolicy: Never
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data-kafka-0}}
    - {name: settings, configMap: {name: tierfs}}
    - {name: credentials, secret: {secretName: tierfs-credentials}}
  containers:
    - name: restore
      image: tierfs:0.11.0
      args: [restore, --create, --volume, VOLUME, /volume/log]
      env:
        - {name: TIERFS_STORE_S3_ACCESS_KEY_FILE, value: /etc/tierfs-credentials/AWS_ACCESS_KEY_ID}
        - {name: TIERFS_STORE_S3_SECRET_KEY_FILE, value: /etc/tierfs-credentials/AWS_SECRET_ACCESS_KEY}
      securityContext: {privileged: true, runAsUser: 0}
      volumeMounts:
        - {name: data, mountPath: /volume}
        - {name: settings, mountPath: /etc/tierfs}
        - {name: credentials, mountPath: /etc/tierfs-credentials}
