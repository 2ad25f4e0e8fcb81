#!/usr/bin/python3
"""A person with Chromium: visitor.py COMMIT_URL USER PASSWORD

She opens the link of a commit's status in Gitea, signs in to the preview with Gitea, and the program prints what she sees.
Chromium has its own list of certificate authorities, so the caller checks the certificates.
"""

import os
import shutil
import sys
from urllib.parse import urlsplit

from selenium.webdriver import Chrome, ChromeOptions, Remote
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.support.wait import WebDriverWait

WAIT_SECONDS_MAX = 120
QUIET = ("--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync")


def start_browser() -> Remote:
    options = ChromeOptions()
    options.binary_location = shutil.which("chromium")
    options.accept_insecure_certs = True
    for argument in ("--headless", "--lang=en-US", *QUIET, *(["--no-sandbox"] if os.geteuid() == 0 else [])):
        options.add_argument(argument)
    browser = Chrome(options=options, service=Service(shutil.which("chromedriver")))
    browser.implicitly_wait(WAIT_SECONDS_MAX)
    return browser


def press(browser: Remote, text: str) -> None:
    browser.find_element(By.XPATH, f"//button[normalize-space()='{text}']").click()


def visit(browser: Remote, commit: str, user: str, password: str) -> str:
    browser.get(commit)
    check_mark = browser.find_element(By.CSS_SELECTOR, ".commit-header a[href*='.preview.']")
    link = check_mark.get_attribute("href")
    check_mark.click()
    press(browser, "Sign in with Gitea")
    browser.find_element(By.NAME, "user_name").send_keys(user)
    browser.find_element(By.NAME, "password").send_keys(password)
    press(browser, "Sign In")
    press(browser, "Authorize Application")
    is_back = lambda _: urlsplit(browser.current_url)[:3] == (*urlsplit(link)[:2], "/")
    WebDriverWait(browser, WAIT_SECONDS_MAX).until(is_back)
    return browser.find_element(By.TAG_NAME, "pre").text


def main() -> None:
    browser = start_browser()
    try:
        print(visit(browser, *sys.argv[1:]))
    except Exception:
        print(f"at {browser.current_url}: {browser.find_element(By.TAG_NAME, 'body').text}", file=sys.stderr)
        raise
    finally:
        browser.quit()


if __name__ == "__main__":
    main()
