"""The examples of the manual, which tests run as they stand there."""

import re

from .needs import ROOT


def example(page: str, language: str, replacements: dict[str, object], section: str = "") -> str:
    """Returns the code blocks in a language, of a page or a section. Each key is a pattern for what a reader would replace."""
    text = (ROOT / "docs" / page).read_text()
    if section:
        text = text.split(f"\n## {section}\n")[1].partition("\n## ")[0]
    text = "".join(re.findall(rf"(?ms)^```{language}\n(.*?)^```$", text))
    for pattern, replacement in replacements.items():
        text = re.sub(pattern, str(replacement), text)
    return text
