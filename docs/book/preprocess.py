"""An mdBook preprocessor that adapts the manual's pages, which are written for the repository, to the book.

- A link to a README.md leads to the index.html that mdBook makes of it.
- A link to a directory, or to a file outside the manual, leads to the repository if the book knows its address
  (`output.html.git-repository-url`). Otherwise only the link's text remains.
- The comment `<!-- lesson N -->` becomes that lesson, if the browser demo is published with the book
  (`preprocessor.beachdb.demo`). The comment `<!-- demo -->` then becomes links to the demo's pages.
"""

import json
import posixpath
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent.parent

# Code comes first, so that text within it is never taken for a link. A link's text may contain code.
MARKUP = re.compile(
    r"^ *```.*?^ *```"
    r"|`[^`]+`"
    r"|\[(?P<text>(?:`[^`]+`|[^][`])+)\]\((?P<target>[^)\s]+)\)"
    r"|^<!-- (?P<demo>demo) -->$"
    r"|^<!-- lesson (?P<lesson>\d+) -->$",
    re.MULTILINE | re.DOTALL,
)


@dataclass
class Site:
    repository: str | None
    has_demo: bool


def link(site: Site, folder: str, text: str, target: str) -> str:
    """Returns the book's form of a link on a page in `folder`."""
    path, hash_sign, anchor = target.partition("#")
    if not path or ":" in path:
        return f"[{text}]({target})"

    in_docs = posixpath.normpath(posixpath.join(folder, path))
    if in_docs.startswith("..") or (DOCS / in_docs).is_dir():
        if site.repository is None:
            return text
        in_repository = posixpath.normpath(f"docs/{in_docs}")
        return f"[{text}]({site.repository}/blob/HEAD/{in_repository}{hash_sign}{anchor})"

    # The book's table of contents is its sidebar, which mdBook also writes as a page.
    path = path.replace("README.md", "index.md").replace("SUMMARY.md", "toc.html")
    return f"[{text}]({path}{hash_sign}{anchor})"


def lesson(site: Site, folder: str, number: str) -> str:
    """Returns the HTML that runs a lesson on a page in `folder`."""
    if not site.has_demo:
        return ""
    address = f"{posixpath.relpath('demo/index.html', folder or '.')}#lesson={number}"
    return (
        f'<iframe class="lesson" src="{address}" title="Lesson {number}" loading="lazy"></iframe>\n\n'
        f'<p class="lesson-link"><a href="{address}">Open lesson {number} on a page of its own</a></p>'
    )


def demo_links(site: Site, folder: str) -> str:
    """Returns the paragraph that leads from a page in `folder` to the demo."""
    if not site.has_demo:
        return ""
    demo = posixpath.relpath("demo", folder or ".")
    return (
        f"The engine runs in your browser, so you need to install nothing. **[Practice]({demo}/index.html)** has a store "
        f"to play with and six lessons. **[Examine]({demo}/examine.html)** explains your own database files."
    )


def adapt(site: Site, items: list[Any]) -> None:
    """Rewrites the chapters among these items of a book, and their subchapters."""
    for item in items:
        if "Chapter" in item:
            chapter = item["Chapter"]
            chapter["content"] = adapt_page(site, posixpath.dirname(chapter["path"]), chapter["content"])
            adapt(site, chapter["sub_items"])


def adapt_page(site: Site, folder: str, page: str) -> str:
    def replace(found: re.Match[str]) -> str:
        if found["target"]:
            return link(site, folder, found["text"], found["target"])
        if found["lesson"]:
            return lesson(site, folder, found["lesson"])
        if found["demo"]:
            return demo_links(site, folder)
        return found[0]

    return MARKUP.sub(replace, page)


def main() -> None:
    # mdBook first asks whether the preprocessor supports a renderer, and takes status 0 for yes.
    if sys.argv[1:2] == ["supports"]:
        return

    context, book = json.load(sys.stdin.buffer)
    config = context["config"]
    site = Site(
        repository=config["output"]["html"].get("git-repository-url"),
        has_demo=config["preprocessor"]["beachdb"].get("demo", False),
    )
    adapt(site, book["items"])
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
