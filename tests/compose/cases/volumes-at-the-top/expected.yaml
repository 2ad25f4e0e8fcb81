# compose.yaml:6:132: volumes.x.external.name: external.name is deprecated; use name together with external: true
name: t
services:
  a:
    image: i
    networks:
      default: null
    volumes:
      - type: volume
        target: v:/b
        volume: {}
      - type: volume
        target: w:/c
        volume: {}
      - type: volume
        target: x:/d
        volume: {}
networks:
  default:
    name: t_default
