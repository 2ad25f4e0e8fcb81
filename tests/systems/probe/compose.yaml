# A web server on each node, with a large file, a published port and an HTTP route.
name: probe

x-server: &server
  build: .
  image: probe:1

services:
  one:
    <<: *server
    ports: ["8001:80"]
    deploy: {placement: {constraints: [node.hostname == one]}}
    x-fizz:
      http: [{host: one.test, port: 80, tls: "off"}]
  two:
    <<: *server
    ports: ["8002:80"]
    deploy: {placement: {constraints: [node.hostname == two]}}
    x-fizz:
      http: [{host: two.test, port: 80, tls: "off"}]
  restricted:
    <<: *server
    ports: ["8003:80"]
    x-fizz:
      ingress: {allow: [192.0.2.254/32]}
