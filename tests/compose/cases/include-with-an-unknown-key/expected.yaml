# compose.yaml:1:26: include[0].foo: unknown key `foo` is ignored; valid keys are path, env_file and project_directory
name: t
services:
  a:
    image: i
    networks:
      default: null
  b:
    image: x
    networks:
      default: null
networks:
  default:
    name: t_default
