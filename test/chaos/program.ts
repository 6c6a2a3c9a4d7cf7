/**
 * A program that embeds a server with the machine `tally`, which `titan serve` can't run. It takes
 * the place of `node` in `node dist/main.js serve FLAGS`, and uses the library beside that
 * `main.js`.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import { dirname, join } from "node:path"
import type * as Titan from "../../src/index.ts"
import { tally } from "./tally.ts"

const [main = "", _serve, ...args] = process.argv.slice(2)
const { Server }: typeof Titan = await import(join(dirname(main), "index.js"))

const peers: Record<string, string> = {}
const others: Array<string> = []
const options: Record<string, unknown> = {}
for (const [i, flag] of args.entries()) {
  if (!flag.startsWith("--") || flag === "--log-format") continue
  const next = args[i + 1]
  const value = next === undefined || next.startsWith("--") ? true : /^\d+$/.test(next) ? Number(next) : next
  const name = flag === "--data-dir" ? "directory" : flag.slice(2).replace(/-(.)/g, (_, one) => one.toUpperCase())
  if (flag === "--peer") Object.assign(peers, Object.fromEntries([String(value).split("=")]))
  else if (flag === "--join") others.push(String(value))
  else options[name] = value
}
if (others.length > 0) options["join"] = others

const served = Server.run({ id: "", directory: "", peers, machines: { tally }, ...options })

// Exit like `titan serve`: with 0 after a signal, and with 1 and one message after a failure.
NodeRuntime.runMain(Effect.provide(served, Logger.layer([Logger.consoleJson])), {
  disableErrorReporting: true,
  teardown: (exit, onExit) => {
    if (Exit.isSuccess(exit) || Exit.hasInterrupts(exit)) return onExit(0)
    for (const reason of exit.cause.reasons) {
      process.stderr.write(`${reason._tag === "Fail" ? Object(reason.error).message : `defect: ${reason}`}\n`)
    }
    onExit(1)
  }
})
