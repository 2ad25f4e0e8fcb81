# A service that another cluster uses. In this cluster, Rome, invite that one and call it paris:
#
#     fizz federation invite paris > rome.token
#     fizz up -f examples/federation/rome.yaml --wait
#
# paris.yaml beside this file has the other half. Paris reaches port 9200 of `search`, and nothing else.
name: library

services:
  search:
    image: fizz-examples/base:1
    command: ["sh", "-c", "echo Found in Rome >/tmp/index.html; httpd -p 9300 -h /tmp; exec httpd -f -p 9200 -h /tmp"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9200/"]
      interval: 2s
    stop_signal: SIGKILL
    x-fizz:
      export:
        to: [paris]
        ports: [9200]
