from pages._dev import check_nothing_is_left

PAGE = "docs/guide/first-flag.md"
PIP = ["openfeature-provider-ofrep==0.3.0", "openfeature-sdk==0.11.0"]

check = check_nothing_is_left
