/**
 * Starts the watchdog process, and tells it about the commands that this program runs. The watchdog
 * ends these commands if this program is killed or paused.
 */
import { type ChildProcess, spawn } from "node:child_process"
import * as Watchdog from "./Watchdog.ts"

/** The pause before a watchdog that has died is replaced. */
const replaceMs = 200

const orders = new Map<string, Watchdog.Order>()
let keepers = 0
let watchdog: ChildProcess | undefined

const write = (order: Watchdog.Order): void => void watchdog?.stdin?.write(`${JSON.stringify(order)}\n`)

const start = (): void => {
  const started = spawn(process.execPath, [process.argv[1] ?? "", Watchdog.argument], {
    cwd: "/",
    detached: true,
    stdio: ["pipe", "ignore", "ignore"]
  })
  watchdog = started
  started.stdin.on("error", () => {})
  started.on("error", () => {})
  started.once("close", () => setTimeout(() => watchdog === started && start(), replaceMs).unref())
  started.unref()
  for (const order of orders.values()) write(order)
}

const stopIfUnused = (): void => {
  if (keepers > 0 || orders.size > 0) return
  const unused = watchdog
  watchdog = undefined
  unused?.kill("SIGKILL")
}

/** Watches a command from now on, or changes what the watchdog knows about it. */
export const follow = (order: Watchdog.Order): void => {
  orders.set(order.target.mark, order)
  if (watchdog === undefined) start()
  else write(order)
}

/** Forgets a command that has ended. */
export const forget = ({ target: { mark } }: Watchdog.Order): void => {
  const order = orders.get(mark)
  orders.delete(mark)
  if (order !== undefined) write({ ...order, isOver: true })
  stopIfUnused()
}

/**
 * Keeps the watchdog running even without a command, until the returned function is called.
 * Otherwise each command would need a new watchdog, and starting one takes longer than many
 * commands run.
 */
export const keep = (): () => void => {
  keepers++
  return () => {
    keepers--
    stopIfUnused()
  }
}
