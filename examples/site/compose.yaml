# A website with a name. Every node answers for it on ports 80 and 443, with a certificate that the cluster obtains.
#
#     fizz cert account --email ops@example.com
#     SITE=www.example.com fizz up -f examples/site/compose.yaml --wait
#
# The name must lead to a node. Without a public name, pebble.sh beside this file is an authority to try it with.
name: site

services:
  web:
    image: fizz-examples/base:1
    command: ["sh", "-c", "echo Served by $$HOSTNAME >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
    expose: [8080]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/"]
      interval: 2s
    stop_signal: SIGKILL
    deploy:
      replicas: 2
    x-fizz:
      http:
        - ${SITE:-www.site.test}
