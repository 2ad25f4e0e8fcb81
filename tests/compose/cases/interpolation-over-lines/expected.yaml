# compose.yaml:6:7: services.a.command: the "B" variable is not set, defaulting to a blank string; set it or write ${B:-default}
name: t
services:
  a:
    command:
      - echo
      - x
      - echo
      - '}'
    image: i
    networks:
      default: null
networks:
  default:
    name: t_default
