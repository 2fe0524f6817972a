"""Holds a page's table "If it fails" to the program."""

from pathlib import Path

from page import READER

ROOT = Path(__file__).resolve().parents[4]


def provoke(site, page, command, text, on="operator"):
    """Types a command at the wrong moment. It must say what the page quotes."""
    assert f"`{text}`" in (ROOT / page).read_text(), f"{page} does not quote `{text}`"
    if READER.match(command):
        site.until(f"`{command}` says `{text}`", lambda: text in site.run(f"{command} || true", on))
    else:
        said = site.run(f"{command} || true", on)
        assert text in said, f"`{command}` does not say `{text}`:\n{said}"
