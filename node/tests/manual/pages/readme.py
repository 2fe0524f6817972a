from pages._dev import check_nothing_is_left

PAGE = "README.md"

check = check_nothing_is_left
