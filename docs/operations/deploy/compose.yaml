# Two NameServers and a broker group of three, for one machine or a trial:
#   mqadmin initSecurity --dir security --hosts brokers,broker-1,broker-2,broker-3,namesrv,namesrv-1,namesrv-2
#   (cd security && chmod 644 cluster.secret admin.yml ca.pem node.pem node.key)
#   docker compose up
# Clients within the network dial brokers:8081, or namesrv:9876, with TLS and credentials.
# The containers' user must be able to read the five files; on the host, the directory protects them.
x-security: &security
  RAFTMQ_AUTH__MODE: enforce
  RAFTMQ_AUTH__SECRET_FILE: /run/secrets/cluster.secret
  RAFTMQ_TLS__MODE: required
  RAFTMQ_TLS__CERTIFICATE_FILE: /run/secrets/node.pem
  RAFTMQ_TLS__KEY_FILE: /run/secrets/node.key
  RAFTMQ_TLS__CA_FILE: /run/secrets/ca.pem
x-broker: &broker
  image: raftmq
  restart: unless-stopped
  # Longer than hand-over and the calls in progress take.
  stop_grace_period: 30s
  secrets: [cluster.secret, admin.yml, ca.pem, node.pem, node.key]
  environment:
    <<: *security
    RAFTMQ_AUTH__INITIAL_USER_FILE: /run/secrets/admin.yml
  # No outgoing connection takes the port that a restart needs.
  sysctls:
    net.ipv4.ip_local_reserved_ports: "40911"
  networks:
    default:
      aliases: [brokers]
  healthcheck:
    test: ["CMD", "mqadmin", "clusterList", "-n", "127.0.0.1:8081", "--credentials-file", "/run/secrets/admin.yml", "--tls-ca-file", "/run/secrets/ca.pem"]
    interval: 5s
    timeout: 3s
    retries: 12
x-namesrv: &namesrv
  image: raftmq
  restart: unless-stopped
  command: ["namesrv", "--listen", "0.0.0.0:9876", "--metrics", "0.0.0.0:5556"]
  secrets: [cluster.secret, ca.pem, node.pem, node.key]
  environment: *security
  networks:
    default:
      aliases: [namesrv]
services:
  namesrv-1:
    <<: *namesrv
  namesrv-2:
    <<: *namesrv
  broker-1:
    <<: *broker
    command: ["broker", "--broker-name", "broker-a", "--node-id", "1", "--raft-peers", "1=broker-1:40911,2=broker-2:40911,3=broker-3:40911", "--listen", "0.0.0.0:8081", "--advertise", "broker-1:8081", "--namesrv", "namesrv-1:9876,namesrv-2:9876", "--metrics", "0.0.0.0:5557", "--data-dir", "/var/lib/raftmq/data"]
    volumes: ["broker-1:/var/lib/raftmq"]
  broker-2:
    <<: *broker
    command: ["broker", "--broker-name", "broker-a", "--node-id", "2", "--raft-peers", "1=broker-1:40911,2=broker-2:40911,3=broker-3:40911", "--listen", "0.0.0.0:8081", "--advertise", "broker-2:8081", "--namesrv", "namesrv-1:9876,namesrv-2:9876", "--metrics", "0.0.0.0:5557", "--data-dir", "/var/lib/raftmq/data"]
    volumes: ["broker-2:/var/lib/raftmq"]
  broker-3:
    <<: *broker
    command: ["broker", "--broker-name", "broker-a", "--node-id", "3", "--raft-peers", "1=broker-1:40911,2=broker-2:40911,3=broker-3:40911", "--listen", "0.0.0.0:8081", "--advertise", "broker-3:8081", "--namesrv", "namesrv-1:9876,namesrv-2:9876", "--metrics", "0.0.0.0:5557", "--data-dir", "/var/lib/raftmq/data"]
    volumes: ["broker-3:/var/lib/raftmq"]
volumes:
  broker-1:
  broker-2:
  broker-3:
secrets:
  cluster.secret:
    file: ./security/cluster.secret
  admin.yml:
    file: ./security/admin.yml
  ca.pem:
    file: ./security/ca.pem
  node.pem:
    file: ./security/node.pem
  node.key:
    file: ./security/node.key
