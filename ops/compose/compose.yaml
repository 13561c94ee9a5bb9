# A trial setup: four members, a gateway, a mailbox, Prometheus and Grafana. Anybody who controls this machine has all
# keys. See docs/operating/containers.md.
#
#   cd ops/compose && docker compose up -d
#
#   Port on 127.0.0.1   Service
#   8025                the test mailbox
#   3000, 9090          Grafana, Prometheus
#   10080, 10082        the gateway's pages for recipients, its HTTP API
#   7401 to 7404        the four servers
#
#   docker compose exec n1 fairpostctl status
#   docker compose stop n4                                  # delivery continues, and alerts fire
#   docker compose cp n1:/var/lib/fairpost/cluster.trust .  # for clients; their CA is in /var/lib/fairpost/ca
#   docker compose down                                     # keeps keys and mails, unless you add --volumes
#
# All services share the network namespace of "mailbox", which therefore publishes all ports. So the members' addresses
# in the trust file (127.0.0.1:7401 to 7404) also work on the host, and the shipped configurations of Prometheus and
# Grafana apply unchanged. If "mailbox" has restarted, run `docker compose down` and `up`. After a reboot or a restart
# of Docker, run `docker compose up -d`: the engine may have tried to start other services before "mailbox".
name: fairpost

x-confined: &confined
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-fairpost: &fairpost
  <<: *confined
  image: localhost/fairpost:0.10.0
  pull_policy: never
  network_mode: service:mailbox
  read_only: true
  tmpfs: [/tmp]
  volumes: ["cluster:/var/lib/fairpost"]

x-member: &member
  <<: *fairpost
  command: [fairpostd, run]
  restart: unless-stopped
  stop_grace_period: 60s
  depends_on:
    init: {condition: service_completed_successfully}

x-member-environment: &member-environment
  # For `docker compose exec n1 fairpostctl status` and `… fairpost verify`.
  FAIRPOSTCTL_DIR: /var/lib/fairpost
  FAIRPOST_CLUSTER: /var/lib/fairpost/cluster.trust

services:
  # Mailpit stands in for Postfix and for everybody's mailbox. It forwards nothing.
  mailbox:
    <<: *confined
    image: docker.io/axllent/mailpit:v1.30.1
    restart: unless-stopped
    environment:
      MP_SMTP_BIND_ADDR: 127.0.0.1:10026
      MP_UI_BIND_ADDR: 0.0.0.0:8025
      MP_DATABASE: /data/mailpit.db
      MP_SMTP_DISABLE_RDNS: "true"
      MP_DISABLE_VERSION_CHECK: "true"
    volumes: ["mailbox:/data"]
    ports:
      - 127.0.0.1:8025:8025 # the mailbox
      - 127.0.0.1:10080:10080 # the recipients' pages
      - 127.0.0.1:10082:10082 # the gateway's HTTP API
      - 127.0.0.1:7401-7404:7401-7404 # the members
      - 127.0.0.1:9090:9090 # Prometheus
      - 127.0.0.1:3000:3000 # Grafana

  init:
    <<: *fairpost
    build: {context: ../.., dockerfile: Containerfile}
    command: [fairpostctl, init, --if-missing, --dir, /var/lib/fairpost, --name, trial]

  n1:
    <<: *member
    environment: {<<: *member-environment, FAIRPOSTD_CONFIG: n1/fairpostd.toml, FAIRPOSTD_LISTEN: "[::]:7401"}
  n2:
    <<: *member
    environment: {<<: *member-environment, FAIRPOSTD_CONFIG: n2/fairpostd.toml, FAIRPOSTD_LISTEN: "[::]:7402"}
  n3:
    <<: *member
    environment: {<<: *member-environment, FAIRPOSTD_CONFIG: n3/fairpostd.toml, FAIRPOSTD_LISTEN: "[::]:7403"}
  n4:
    <<: *member
    environment: {<<: *member-environment, FAIRPOSTD_CONFIG: n4/fairpostd.toml, FAIRPOSTD_LISTEN: "[::]:7404"}

  # Once the key exists, this only reports it.
  ceremony:
    <<: *fairpost
    command: [fairpostctl, key, ceremony, --dir, /var/lib/fairpost]
    depends_on: [n1, n2, n3, n4]

  # Once the key exists, this does nothing, so that a lost database is not replaced by an empty one.
  gateway-key:
    <<: *fairpost
    command:
      - sh
      - -ec
      - |
        test ! -e /var/lib/fairpost-gateway/gateway.key || exit 0
        fairpost-gateway migrate
        fairpost-gateway key new --out /var/lib/fairpost-gateway/gateway.key
    volumes:
      - gateway:/var/lib/fairpost-gateway
      - ./gateway.toml:/etc/fairpost-gateway/gateway.toml:ro
    depends_on:
      init: {condition: service_completed_successfully}

  gateway:
    <<: *fairpost
    command: [fairpost-gateway, run]
    # /tmp is in memory, and mails can be large.
    environment: {TMPDIR: /var/lib/fairpost-gateway}
    restart: unless-stopped
    stop_grace_period: 60s
    volumes:
      - cluster:/var/lib/fairpost:ro
      - gateway:/var/lib/fairpost-gateway
      - ./gateway.toml:/etc/fairpost-gateway/gateway.toml:ro
    depends_on:
      ceremony: {condition: service_completed_successfully}
      gateway-key: {condition: service_completed_successfully}

  prometheus:
    <<: *confined
    image: docker.io/prom/prometheus:v3.5.0
    network_mode: service:mailbox
    restart: unless-stopped
    volumes:
      - prometheus:/prometheus
      - ../prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts/fairpost.rules.yml:/etc/prometheus/fairpost.rules.yml:ro
      - ../alerts/gateway.rules.yml:/etc/prometheus/gateway.rules.yml:ro

  grafana:
    <<: *confined
    image: docker.io/grafana/grafana:12.1.0
    network_mode: service:mailbox
    restart: unless-stopped
    # Everything is provisioned, so there is no account and nothing to keep.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/fairpost/cluster.json
    volumes:
      - ../grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro
      - ../grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../dashboards:/var/lib/grafana/dashboards/fairpost:ro

volumes:
  cluster:
  gateway:
  mailbox:
  prometheus:
