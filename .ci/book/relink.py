"""An mdBook preprocessor that fits pages into the book, whose links are written for the repository.

Chapters from outside `docs/` move to `repository/`. A link to a file that the book lacks becomes that file's path.
"""

import base64
import json
import mimetypes
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from posixpath import dirname, join, normpath, relpath
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
# Code is matched too, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(
    r"(?ms)^```.*?^```$|`[^`\n]+`|(?P<image>!?)\[(?P<label>[^\[\]]+)\]\((?P<file>[^):#\s]+)(?P<anchor>#[^)\s]*)?\)"
)


def main() -> None:
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin.buffer)
    chapters = {normpath(join("docs", it["source_path"])): it for it in walk_chapters(book["items"])}
    for page, chapter in chapters.items():
        chapter["path"] = path_in_book(page)
        chapter["content"] = relink(chapter["content"], page, set(chapters))
    json.dump(book, sys.stdout)


def walk_chapters(items: list[Any]) -> Iterator[dict[str, Any]]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from walk_chapters(item["Chapter"]["sub_items"])


def path_in_book(file: str) -> str:
    path = file.removeprefix("docs/") if file.startswith("docs/") else f"repository/{file}"
    return path.replace("README.md", "index.md")


def relink(text: str, page: str, chapters: set[str]) -> str:
    """Rewrites the links of a page. All paths begin at the root of the repository.

    >>> relink("[a](../README.md#run-it) [b](README.md) `[c](d)` [e](#f)", "docs/nodes.md", {"README.md"})
    '[a](repository/index.md#run-it) [b](index.md) `[c](d)` [e](#f)'
    >>> relink("[a](docs/nodes.md) [image](Dockerfile) [`run`](.ci/run)", "README.md", set())
    '[a](../nodes.md) image (`Dockerfile`) `.ci/run`'
    >>> relink("[contents](docs/SUMMARY.md)", "README.md", set())
    'contents (`docs/SUMMARY.md`)'
    >>> relink("[a](../gone.rs)", "docs/nodes.md", set())
    Traceback (most recent call last):
    SystemExit: docs/nodes.md: correct the link to ../gone.rs: there is no such file
    """

    def replace(link: re.Match[str]) -> str:
        if not link["file"]:
            return link[0]
        label, file = link["label"], normpath(join(dirname(page), link["file"]))
        if not (ROOT / file).exists():
            sys.exit(f"{page}: correct the link to {link['file']}: there is no such file")
        # mdBook makes the sidebar of the summary, and no page.
        if file in chapters or (file.startswith("docs/") and file != "docs/SUMMARY.md"):
            target = relpath(path_in_book(file), dirname(path_in_book(page)) or ".")
            return f"{link['image']}[{label}]({target}{link['anchor'] or ''})"
        if link["image"]:
            # mdBook copies only the files in `docs/`.
            data = base64.b64encode((ROOT / file).read_bytes()).decode()
            return f"![{label}](data:{mimetypes.guess_type(file)[0]};base64,{data})"
        file = file.removesuffix("/README.md")
        is_label_path = f"/{file}".endswith("/" + label.strip("`/"))
        return f"`{file}`" if is_label_path else f"{label} (`{file}`)"

    return CODE_OR_LINK.sub(replace, text)


if __name__ == "__main__":
    main()
