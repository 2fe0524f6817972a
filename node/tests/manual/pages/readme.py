from pages._dev import AROUND_A_HALT, STATSIG, check_nothing_is_left

PAGE = "README.md"
PIP = [STATSIG]
HAS_ELECTIONS = True
AFTER_COMMAND = AROUND_A_HALT

check = check_nothing_is_left
