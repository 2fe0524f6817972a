"""All first pages on one `meridian dev`, forwards and then backwards, except for those that create a project or an environment."""

from pages._dev import check_nothing_is_left

PAGE = "README.md"
THEN = ["first_flag", "connect", "agent", "any_language", "any_language", "agent", "readme"]

check = check_nothing_is_left
