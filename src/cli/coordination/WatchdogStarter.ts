/** Starts the process that guards the commands of this one, and tells it about them. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Guard from "./Watchdog.ts"

/** The pause before a guard that has died is replaced. */
const replaceMs = 200

const orders = new Map<string, Guard.Order>()
let keepers = 0
let guard: ChildProcess | undefined

const write = (order: Guard.Order): void => void guard?.stdin?.write(`${JSON.stringify(order)}\n`)

const start = (): void => {
  const started = spawn(process.execPath, [process.argv[1] ?? "", Guard.argument], {
    cwd: "/",
    detached: true,
    stdio: ["pipe", "ignore", "ignore"]
  })
  guard = started
  started.stdin.on("error", () => {})
  started.on("error", () => {})
  started.once("close", () => setTimeout(() => guard === started && start(), replaceMs).unref())
  started.unref()
  for (const order of orders.values()) write(order)
}

const stopIfUnused = (): void => {
  if (keepers > 0 || orders.size > 0) return
  const unused = guard
  guard = undefined
  unused?.kill("SIGKILL")
}

/** Guards a command from now on, or changes what the guard knows about it. */
export const follow = (order: Guard.Order): void => {
  orders.set(order.target.mark, order)
  if (guard === undefined) start()
  else write(order)
}

/** Forgets a command that has ended. */
export const forget = ({ target: { mark } }: Guard.Order): void => {
  const order = orders.get(mark)
  orders.delete(mark)
  if (order !== undefined) write({ ...order, isOver: true })
  stopIfUnused()
}

/**
 * Lets the guard run between two commands until the returned function is called, because it starts
 * more slowly than many commands.
 */
export const keep = (): () => void => {
  keepers++
  return () => {
    keepers--
    stopIfUnused()
  }
}
