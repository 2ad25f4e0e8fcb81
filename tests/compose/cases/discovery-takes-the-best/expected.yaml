# found multiple Compose files: /project/compose.yml, /project/docker-compose.yml; using /project/compose.yml, remove the others
name: t
services:
  a:
    image: i
    networks:
      default: null
networks:
  default:
    name: t_default
