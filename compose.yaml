# Three servers with TLS and tokens, to try on one machine: docs/operations/deploy.md#titan-serve-in-docker
name: titan

x-image: &image
  build: .
  image: titan

x-server: &server
  <<: *image
  restart: unless-stopped
  stop_grace_period: 15s
  depends_on:
    certs:
      condition: service_completed_successfully

x-settings: &settings
  TITAN_PEERS: n1=https://n1:7100,n2=https://n2:7100,n3=https://n3:7100
  TITAN_TLS_CA: /certs/ca.crt
  TITAN_TOKENS: /certs/tokens

services:
  # Makes certificates and an operator's token, once.
  certs:
    <<: *image
    network_mode: none
    volumes: [certs:/certs]
    entrypoint: [sh, -euc]
    command:
      - |
        umask 077
        cd /certs
        test -e n3.crt || titan certs dev --dir . --nodes 3
        test -e tokens || titan token new --name operator --role admin --tokens tokens > operator.token

  n1:
    <<: *server
    environment: { <<: *settings, TITAN_ID: n1, TITAN_TLS_CERT: /certs/n1.crt, TITAN_TLS_KEY: /certs/n1.key }
    volumes: [n1:/data, certs:/certs:ro]
  n2:
    <<: *server
    environment: { <<: *settings, TITAN_ID: n2, TITAN_TLS_CERT: /certs/n2.crt, TITAN_TLS_KEY: /certs/n2.key }
    volumes: [n2:/data, certs:/certs:ro]
  n3:
    <<: *server
    environment: { <<: *settings, TITAN_ID: n3, TITAN_TLS_CERT: /certs/n3.crt, TITAN_TLS_KEY: /certs/n3.key }
    volumes: [n3:/data, certs:/certs:ro]

  # Commands: docker compose run --rm titan status
  titan:
    <<: *image
    profiles: [commands]
    environment:
      TITAN_ENDPOINTS: https://n1:7100,https://n2:7100,https://n3:7100
      TITAN_CA: /certs/ca.crt
      TITAN_TOKEN_FILE: /certs/operator.token
    volumes: [certs:/certs:ro]

volumes:
  certs:
  n1:
  n2:
  n3:
