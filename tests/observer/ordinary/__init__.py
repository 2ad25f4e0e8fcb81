"""An ordinary Compose project, whose file is generated and has no key for Fizz."""
