"""Writes the pictures at the top of both READMEs. They show the example report, down to the end of its chart."""

import shutil
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import sync_playwright

ROOT = Path(__file__).resolve().parents[3]
WIDTH = 1200


def save(page, name):
    chart = page.locator("#incident svg:visible").first.bounding_box()
    clip = {"x": 0, "y": 0, "width": WIDTH, "height": chart["y"] + chart["height"]}
    page.screenshot(path=ROOT / "docs" / name, full_page=True, clip=clip)


if not subprocess.check_output(["fc-list", ":lang=zh-cn"]):
    sys.exit("a Chinese font is missing: apt-get install fonts-noto-cjk")

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    page = browser.new_page(viewport={"width": WIDTH, "height": 1000}, locale="en-US")
    page.goto((ROOT / "reports/example/report.html").as_uri())
    save(page, "report.png")

    page.click("#language")
    page.mouse.move(0, 0)
    save(page, "report.zh.png")
