"""Names for the parts of the player and the playground, and for what a visitor does with them."""

import re
import signal
from contextlib import contextmanager
from types import SimpleNamespace

from playwright.sync_api import expect

WIDTHS = [390, 900, 1400]
PHONE = {"width": 390, "height": 844}
SMALL_PHONE = {"width": 390, "height": 750}
LAPTOP = {"width": 1366, "height": 800}

# No lesson comes near this number, so a player that reaches it is stuck.
STEPS_MAX = 100


def visit(page, url, width=1400, height=900, scheme="light", motion=False):
    """Loads a page from scratch, even if only the fragment of its address is new."""
    if page.url != "about:blank":
        page.goto("about:blank")

    page.set_viewport_size({"width": width, "height": height})
    page.emulate_media(color_scheme=scheme, reduced_motion="no-preference" if motion else "reduce")
    page.goto(url)


def current_address(page):
    """Asks the page itself, because `page.url` can lag behind a change by a script."""
    return page.evaluate("location.href")


def box(locator):
    """The edges and the size of an element, relative to the window."""
    return SimpleNamespace(**locator.evaluate("e => e.getBoundingClientRect().toJSON()"))


def scroll_to(locator):
    locator.evaluate("element => element.scrollIntoView()")


class Player:
    """The player in a report, a lesson or the playground. Without motion, it draws at once."""

    def __init__(self, page):
        self.page = page
        self.root = page.locator(".player")
        self.tabs = page.locator("[role=tab]")
        self.selected_tab = page.locator("[role=tab][aria-selected=true]")
        self.language_button = page.locator(".language:visible, #language")
        self.play_button = page.locator(".play")
        self.next_button = page.locator(".next")
        self.slider = page.locator(".track input")
        self.when = page.locator(".say .when")
        self.text = page.locator(".say .text")
        self.legend = page.locator(".closeup .legend")
        self.life = page.locator(".life")
        self.question = page.locator(".ask")

    def cells(self, selector=""):
        """The records in the logs and at the clients."""
        return self.page.locator(f".board .c{selector}")

    def records(self, row, selector=":not(.ghost)"):
        """The names of the records in the row of a machine."""
        own = self.page.locator(".board .row", has=self.page.locator(".who b", has_text=row))
        cells = own.locator(f".c{selector}")
        return cells.evaluate_all("cells => cells.map(cell => cell.firstChild.data)")

    def seconds(self):
        return self.root.evaluate("player => player.moment.at") / 1e6

    def go(self, seconds):
        self.root.evaluate("(player, at) => player.go(at)", seconds * 1e6)

    def go_to_end(self):
        self.root.evaluate("player => player.go(Infinity)")

    def wait_until_paused(self):
        expect(self.play_button).not_to_have_text("Pause")

    def step(self, times=1):
        for _ in range(times):
            self.page.keyboard.press("ArrowRight")

    def walk(self, advance=None):
        """Goes to the last step, and yields after each one.

        By default it triggers the button without the mouse, so only the page itself scrolls.
        """
        for _ in range(STEPS_MAX):
            if self.next_button.is_disabled():
                return

            if advance:
                advance()
            else:
                self.next_button.dispatch_event("click")
            yield

        raise AssertionError("the player never reaches its last step")

    def each_step(self):
        """Yields at the step that is shown, and at all later ones."""
        yield
        yield from self.walk()

    def step_to_question(self):
        for _ in range(STEPS_MAX):
            if self.question.count() > 0:
                return
            self.step()

        raise AssertionError("the lesson asks no question")


class Playground(Player):
    """`server` is the process that computes the runs, or None if a WebAssembly module does."""

    def __init__(self, page, address, server=None):
        super().__init__(page)
        self.address = address
        self.server = server
        self.editor = page.locator("#scenario")
        self.headline = page.locator(".headline")
        self.hint = page.locator(".hint")
        self.notice = page.locator(".notice")
        self.mistakes = page.locator(".mistakes")
        self.selection = page.locator(".act h2")
        self.faults = page.locator(".schedule li:not(.none)")

    def open(self, seconds=None, folded=False, **screen):
        fragment = "" if seconds is None else f"#-/{seconds}s"
        visit(self.page, self.address + fragment, **screen)

        # The page has started when it has packed its scenario into the address.
        self.page.wait_for_function("location.hash.length > 100")
        if not folded:
            self.unfold()

    def unfold(self):
        folds = self.page.locator(".act details, .side details")
        folds.evaluate_all("folds => folds.forEach(fold => { fold.open = true; })")

    def broker(self, number):
        return self.page.locator(f'[data-target="broker({number})"]')

    def connection(self, first, second):
        return self.page.locator(f'[data-target="broker({first}) – broker({second})"]')

    def scenario(self):
        return self.editor.input_value()

    def act(self, label):
        """Clicks a button below the map, and waits for the new run."""
        whole_label = re.compile(f"^{re.escape(label)}$")
        self.page.locator(".act button", has_text=whole_label).first.click()
        self.wait_for_run()

    def choose(self, setting, value):
        self.page.locator(f'[name="{setting}"]').select_option(value)
        self.wait_for_run()

    def write(self, scenario):
        """Enters a scenario that has more faults than the last one, and waits for its run."""
        self.editor.fill(scenario)
        expect(self.faults).to_have_count(scenario.count("[[fault]]"))
        self.wait_for_run()

    def wait_for_run(self):
        expect(self.page.locator("body")).not_to_contain_class("busy")

    @contextmanager
    def frozen(self):
        """No run and no mark ends meanwhile, however fast the machine is."""
        if self.server:
            self.server.send_signal(signal.SIGSTOP)
            yield
            self.server.send_signal(signal.SIGCONT)
            return

        # A worker never gets its request, so the page must replace it later.
        self.page.evaluate("""() => {
            window.realPostMessage = Worker.prototype.postMessage;
            Worker.prototype.postMessage = () => {};
        }""")
        yield
        self.page.evaluate("() => { Worker.prototype.postMessage = realPostMessage; }")

    def stop_server(self):
        self.server.kill()
        self.server.wait()

    def expect_no_mistakes(self):
        expect(self.mistakes).to_have_js_property("hidden", True)
