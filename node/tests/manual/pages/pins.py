from pages._dev import start_dev

PAGE = "docs/guide/pins.md"

prepare = start_dev
