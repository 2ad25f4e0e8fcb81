# A project that uses a service of another cluster. In this cluster, Paris, accept the invitation from rome.yaml:
#
#     fizz federation join rome --token-file rome.token
#     fizz up -f examples/federation/paris.yaml --wait
#     fizz logs -f -p reader
#
# `search` is an ordinary name for the project's containers, and every node serves it at http://search.paris.test.
name: reader

x-fizz:
  import:
    search:
      service: library/search
      from: [rome]
      http: {host: search.paris.test, port: 9200, tls: "off"}

services:
  client:
    image: fizz-examples/base:1
    command: ["sh", "-c", "while true; do wget -q -O - http://search:9200/; sleep 5; done"]
    stop_signal: SIGKILL
