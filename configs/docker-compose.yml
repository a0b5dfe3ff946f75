# Three nodes with Prometheus and Grafana on one machine: docker compose -f configs/docker-compose.yml up
name: concord

x-node: &node
  image: concord
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # With on-failure, a node would stay down after a reboot, because its graceful shutdown is not a failure.
  restart: unless-stopped
  stop_grace_period: 10s
  depends_on:
    certs: { condition: service_completed_successfully }

x-peers: &peers n1=n1:7101,n2=n2:7101,n3=n3:7101

services:
  # Creates the cluster's TLS certificate on the first start.
  certs:
    image: concord
    build: { context: .., dockerfile: configs/Dockerfile }
    entrypoint: [sh, -c, "test -e /certs/key.pem || concord certs /certs"]
    healthcheck: { disable: true }
    volumes: ["certs:/certs"]

  n1:
    <<: *node
    environment: { CONCORD_NODE_ID: n1, CONCORD_NODE_PEERS: *peers }
    volumes: ["certs:/certs", "n1:/data"]
    # One published port is enough: this node proxies client connections to the other nodes.
    ports: ["127.0.0.1:7101:7101"]
  n2:
    <<: *node
    environment: { CONCORD_NODE_ID: n2, CONCORD_NODE_PEERS: *peers }
    volumes: ["certs:/certs", "n2:/data"]
  n3:
    <<: *node
    environment: { CONCORD_NODE_ID: n3, CONCORD_NODE_PEERS: *peers }
    volumes: ["certs:/certs", "n3:/data"]

  # With --profile gateway: http://127.0.0.1:7180/docs. It must not mount `certs`, whose key has full access.
  gateway:
    <<: *node
    profiles: [gateway]
    depends_on: [n1, n2, n3]
    entrypoint: [concord, gateway]
    # Plain HTTP, so publish the port only on loopback. Each request still needs a user's secret.
    command: ["--connect=n1:7101,n2:7101,n3:7101", "--listen=[::]:7180", --insecure, --allow-host=gateway]
    ports: ["127.0.0.1:7180:7180"]
    stop_grace_period: 20s
    # The image's check uses a path that only nodes serve.
    healthcheck:
      test:
        - CMD
        - node
        - -e
        - "fetch('http://127.0.0.1:7180/v1/health/ready').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"

  prometheus:
    image: prom/prometheus:v2.53.0
    restart: unless-stopped
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - ./prometheus/nodes-compose.yml:/etc/prometheus/nodes.yml:ro
      - ./prometheus/gateways-compose.yml:/etc/prometheus/gateways.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]

  # http://127.0.0.1:3000/d/concord
  grafana:
    image: grafana/grafana:11.1.0
    restart: unless-stopped
    environment: { GF_AUTH_ANONYMOUS_ENABLED: "true", GF_ANALYTICS_REPORTING_ENABLED: "false" }
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/concord.json:/dashboards/concord.json:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]

volumes: { certs: , n1: , n2: , n3: , prometheus: , grafana: }
