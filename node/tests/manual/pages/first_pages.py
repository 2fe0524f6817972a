"""All first pages on one `meridian dev`, forwards and then backwards."""

from pages._dev import AROUND_A_HALT, check_nothing_is_left

PAGE = "README.md"
AFTER_COMMAND = AROUND_A_HALT
THEN = ["first_flag", "quick_start", "agent", "any_language", "any_language", "agent", "quick_start", "readme"]

check = check_nothing_is_left
