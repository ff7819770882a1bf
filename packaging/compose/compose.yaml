# Kafka on tierfs with an S3 server, for a Linux host; see docs/kubernetes.md#docker. All three listen on
# the host's loopback address. KAFKA_DATA is a host directory that belongs to Kafka's user, 1000.
services:
  s3:
    image: versity/versitygw:v1.12.0
    command: [--port, "127.0.0.1:7070", posix, /data]
    environment: {ROOT_ACCESS_KEY_ID: example, ROOT_SECRET_ACCESS_KEY: example-secret}
    network_mode: host
    restart: unless-stopped
    volumes: ["bucket:/data/kafka"] # each directory is a bucket

  tierfs:
    image: tierfs:0.11.0
    command: [mount, --sidecar, /volume/log]
    environment:
      TIERFS_POD: ${COMPOSE_PROJECT_NAME}
      TIERFS_STORE: s3://kafka/tierfs
      TIERFS_STORE_S3_ENDPOINT: http://127.0.0.1:7070
      TIERFS_STORE_S3_ACCESS_KEY: example
      TIERFS_STORE_S3_SECRET_KEY: example-secret
    privileged: true
    pid: host
    network_mode: host
    restart: unless-stopped
    stop_grace_period: 2m
    depends_on: [s3]
    healthcheck:
      test: [CMD, tierfs, status, /volume/log]
      interval: 5s
      start_period: 5m
    volumes: ["${KAFKA_DATA:?name a host directory}:/volume:rshared", "/sys:/sys"]

  kafka:
    image: apache/kafka:4.4.0
    environment:
      TIERFS_BROKER: ${COMPOSE_PROJECT_NAME}
      # Not /var/lib/kafka/data: the image puts an anonymous volume there, which would hide the mount.
      KAFKA_LOG_DIRS: /volume/log
      KAFKA_METADATA_LOG_DIR: /volume/metadata
      KAFKA_NODE_ID: 0
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 0@127.0.0.1:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
    init: true
    network_mode: host
    restart: unless-stopped
    stop_grace_period: 2m
    depends_on:
      tierfs: {condition: service_healthy}
    volumes: ["${KAFKA_DATA:?name a host directory}:/volume:rslave"]

volumes:
  bucket:
