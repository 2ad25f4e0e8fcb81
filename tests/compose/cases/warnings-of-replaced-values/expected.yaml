# compose.yaml:14:14: services.kept.command: "; two" is ignored, because the command does not run in a shell; write ["sh", "-c", "..."]
# compose.yaml:15:15: services.kept.volumes[0]: "cached" is not a mount option and is ignored
# over.yaml:3:14: services.overridden.command: "> four" is ignored, because the command does not run in a shell; write ["sh", "-c", "..."]
name: t
services:
  extended:
    command:
      - sleep
      - "9"
    image: i
    networks:
      default: null
    tty: true
    volumes:
      - type: bind
        source: /c
        target: /b
        bind: {}
  included:
    command:
      - sleep
      - "9"
    image: i
    networks:
      default: null
  kept:
    command:
      - one
    image: i
    networks:
      default: null
    volumes:
      - type: bind
        source: /a
        target: /b
        bind: {}
  overridden:
    command:
      - three
    entrypoint:
      - echo
    image: i
    networks:
      default: null
networks:
  default:
    name: t_default
