"""The examples of the manual, which tests run as they stand there."""

import re

from .needs import ROOT


def example(page: str, language: str, replacements: dict[str, object]) -> str:
    """Returns the page's code blocks in a language. Each key is a regular expression for what a reader would replace."""
    text = "".join(re.findall(rf"(?ms)^```{language}\n(.*?)^```$", (ROOT / "docs" / page).read_text()))
    for pattern, replacement in replacements.items():
        text = re.sub(pattern, str(replacement), text)
    return text
