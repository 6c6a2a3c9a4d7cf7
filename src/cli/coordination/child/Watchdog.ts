/**
 * The watchdog is a separate process for commands that run under a lock or for a job. If its
 * parent, such as `titan lock` or `titan queue work`, is killed or paused, the watchdog ends the
 * commands before another program can get the lock or the job.
 *
 * The parent regularly writes the lock's new deadline to the watchdog's standard input. If no such
 * line arrives in time, the watchdog sends SIGTERM, and then SIGKILL before the deadline. If the
 * input ends, it sends SIGTERM at once, and SIGKILL within the grace period. The watchdog has a
 * session of its own, so it survives its parent and the terminal. `WatchdogStarter.ts` starts it,
 * and kills it when it is no longer needed.
 */
import { bootTimeMs } from "../../../services/time/BootTime.ts"
import * as ProcessTree from "./ProcessTree.ts"

/** The first argument of a process that is a watchdog. */
export const argument = "--guard-command"

/** A message to the watchdog about one command, which `target.mark` identifies. */
export interface Order {
  readonly target: ProcessTree.Target
  /** The moment from which others may get the lock, in milliseconds since the machine started. */
  readonly endMs: number
  /** The watchdog sends SIGTERM this many milliseconds before `endMs`. */
  readonly graceMs: number
  /** The watchdog sends SIGKILL this many milliseconds before `endMs`. */
  readonly killMs: number
  /** True if the command has got SIGTERM already. */
  readonly isTerminated: boolean
  /** True if the command has ended. */
  readonly isOver?: boolean
}

/**
 * The longest pause between two checks of the deadlines. It is short, so that the watchdog notices
 * a missed deadline soon after the machine wakes from suspension.
 */
const lookMs = 250

/** The shorter pause between two checks that applies once a command has got SIGTERM. */
const endingMs = 20

class Watchdog {
  readonly #orders = new Map<string, Order>()
  /** Set when the parent has ended without stopping its watchdog. */
  #isAlone = false

  follow(order: Order): void {
    const { mark } = order.target
    const isTerminated = order.isTerminated || this.#orders.get(mark)?.isTerminated === true
    if (order.isOver === true) this.#orders.delete(mark)
    else this.#orders.set(mark, { ...order, isTerminated })
  }

  /**
   * Handles the end of the parent process. Each command gets SIGTERM now, and at most its grace
   * period to end, as if the lock had been lost.
   */
  leave(): void {
    this.#isAlone = true
    const nowMs = bootTimeMs()
    for (const [mark, order] of this.#orders) {
      this.#orders.set(mark, { ...order, endMs: Math.min(order.endMs, nowMs + order.graceMs) })
    }
    this.#look()
  }

  #look(): void {
    for (const [mark, order] of this.#orders) {
      const { endMs, graceMs, isTerminated, killMs, target } = order
      const leftMs = endMs - bootTimeMs()
      if (!isTerminated && (this.#isAlone || leftMs <= graceMs)) {
        this.#orders.set(mark, { ...order, isTerminated: true })
        ProcessTree.signal(target, "SIGTERM")
      }
      if (leftMs <= killMs) ProcessTree.signal(target, "SIGKILL")
      if (this.#isAlone && ProcessTree.running(target).length === 0) this.#orders.delete(mark)
    }
    if (this.#isAlone && this.#orders.size === 0) process.exit()
  }

  run(): void {
    this.#look()
    const isEnding = [...this.#orders.values()].some(({ isTerminated }) => isTerminated)
    setTimeout(() => this.run(), isEnding ? endingMs : lookMs)
  }
}

/** Runs the watchdog in this process. */
export const run = (): void => {
  // A service manager may signal all processes of a service. The watchdog must outlive the
  // commands, so it ignores these signals.
  for (const name of ["SIGTERM", "SIGINT", "SIGHUP"] as const) process.on(name, () => {})
  const watchdog = new Watchdog()
  let rest = ""
  process.stdin.setEncoding("utf8")
    .on("data", (more: string) => {
      const lines = `${rest}${more}`.split("\n")
      rest = lines.pop() ?? ""
      for (const line of lines) watchdog.follow(JSON.parse(line))
    })
    .on("end", () => watchdog.leave())
  watchdog.run()
}
