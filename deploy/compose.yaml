# Three durable nodes on one machine. See docs/how-to/deploy-compose.md.
#
# The nodes require no token, so their ports are published only on the loopback address.
name: gramme

x-node: &node
  image: ${IMAGE:-gramme:local}
  # gramme-0 builds the image for all nodes.
  pull_policy: never
  command:
    - start
    - --engine=rocksdb
    - --peers=gramme-0=gramme-0:7400,gramme-1=gramme-1:7400,gramme-2=gramme-2:7400
    - --listen=0.0.0.0:7400
    - --allow-insecure
    - --http=0.0.0.0:7480
    - --http-allow-anonymous
    - --grpc=0.0.0.0:7490
    - --grpc-allow-anonymous
    - --redis=0.0.0.0:6379
    - --redis-allow-anonymous
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A node takes half of this limit as its memory budget.
  mem_limit: 1g
  restart: unless-stopped
  # This exceeds the node's shutdown timeout of 25 seconds.
  stop_grace_period: 30s

services:
  gramme-0:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [BUILD_IMAGE, RUN_IMAGE]
    environment: { GRAMME_ID: gramme-0 }
    volumes: ["data-0:/var/lib/gramme"]
    ports:
      - "127.0.0.1:7400:7400"
      - "127.0.0.1:7480:7480"
      - "127.0.0.1:7490:7490"
      - "127.0.0.1:6379:6379"

  gramme-1:
    <<: *node
    environment: { GRAMME_ID: gramme-1 }
    volumes: ["data-1:/var/lib/gramme"]
    ports:
      - "127.0.0.1:7401:7400"
      - "127.0.0.1:7481:7480"
      - "127.0.0.1:7491:7490"
      - "127.0.0.1:6380:6379"

  gramme-2:
    <<: *node
    environment: { GRAMME_ID: gramme-2 }
    volumes: ["data-2:/var/lib/gramme"]
    ports:
      - "127.0.0.1:7402:7400"
      - "127.0.0.1:7482:7480"
      - "127.0.0.1:7492:7490"
      - "127.0.0.1:6381:6379"

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.17.0
    restart: unless-stopped
    volumes:
      - ./compose/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:13.4.1
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/gramme.json
    volumes:
      - ./compose/grafana-datasource.yaml:/etc/grafana/provisioning/datasources/gramme.yaml:ro
      - ./compose/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/gramme.yaml:ro
      - ./monitoring/dashboard.json:/etc/grafana/dashboards/gramme.json:ro
    ports: ["127.0.0.1:3000:3000"]

volumes:
  data-0:
  data-1:
  data-2:
  prometheus:
