from pages._dev import start_dev

PAGE = "docs/guide/manage-flags.md"

prepare = start_dev
