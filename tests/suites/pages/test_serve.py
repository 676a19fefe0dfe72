"""The page of `faultline serve`, which controls real processes."""

from playwright.sync_api import expect

from views import visit


def test_a_running_server_is_watched_and_broken(page, live_cluster):
    visit(page, live_cluster)
    columns = page.locator("#partitions td")
    warnings = page.locator("#partitions .bad")
    expect(columns.first).to_have_text("orders-0")

    leader = columns.nth(1)
    first_leader = leader.text_content()
    page.locator(f".map [data-target='broker-{first_leader}']").click()
    page.locator(".act [value=power-loss]").click()
    expect(leader).not_to_have_text(first_leader)
    expect(warnings.first).to_be_attached()

    page.locator(".act [value=start]").click()
    expect(warnings).to_have_count(0)

    page.locator(".map [data-target='broker-1 broker-2']").click()
    page.locator(".act [value=isolate]").click()
    expect(page.locator(".map .link.cut").first).to_be_attached()
