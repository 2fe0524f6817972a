from pages._dev import start_dev

PAGE = "docs/guide/flagd.md"
prepare = start_dev
