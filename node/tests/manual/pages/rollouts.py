from pages._dev import start_dev

PAGE = "docs/guide/rollouts.md"

prepare = start_dev
