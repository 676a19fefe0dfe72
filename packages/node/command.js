#!/usr/bin/env node
// The command `faultline` of this package. It runs the program for this platform.
import { spawn } from "node:child_process";
import { constants } from "node:os";

import { program } from "./index.js";

const child = spawn(program(), process.argv.slice(2), { stdio: "inherit" });
// A terminal sends Ctrl-C to the program too. A second one would keep it from finishing its runs.
process.on("SIGINT", () => {});
process.on("SIGTERM", () => child.kill("SIGTERM"));
child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
