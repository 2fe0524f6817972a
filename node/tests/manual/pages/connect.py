from pages._dev import FLAGD, check_nothing_is_left, start_dev

PAGE = "docs/guide/connect.md"
PIP = FLAGD

prepare = start_dev
check = check_nothing_is_left
