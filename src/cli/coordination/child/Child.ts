/**
 * Starts a command without a shell, and passes this program's signals on to it. Also registers the
 * command with the watchdog, a separate process that ends the command before its lock expires if
 * this program is killed or paused.
 */
import { type ChildProcess, spawn } from "node:child_process"
import { closeSync, openSync } from "node:fs"
import { convertProcessSignalToExitCode } from "node:util"
import { sameSignalMs } from "../../../server/start/StopSignals.ts"
import * as ProcessTree from "./ProcessTree.ts"
import * as SignalRelay from "./SignalRelay.ts"
import type * as Watchdog from "./Watchdog.ts"
import * as WatchdogStarter from "./WatchdogStarter.ts"

/** Returns whether this process belongs to a terminal, even if its input and output don't. */
const hasTerminal = (): boolean => {
  try {
    closeSync(openSync("/dev/tty", "r"))
    return true
  } catch {
    return false
  }
}

/**
 * Signals that may be passed on late, so that the command can finish its work. SIGHUP isn't among
 * them, because it may ask the command to reload files instead of to stop.
 */
const postponable: ReadonlySet<NodeJS.Signals> = new Set(["SIGTERM", "SIGINT"])

/** The longest time that a timer of Node can wait. */
const timerMsMax = 2 ** 31 - 1

export interface Options {
  readonly command: string
  readonly args: ReadonlyArray<string>
  readonly environment: Readonly<Record<string, string>>
  /** The variable, as `NAME=value`, that identifies this command's processes. */
  readonly mark: string
  readonly graceMs: number
  readonly killMs: number
  /** The time for which the command may go on after this program was asked to stop. */
  readonly finishMs: number
  /** The time for which no other program can get the lock, counted from `askedMs`. */
  readonly remainingMs: number
  /** The moment at which `remainingMs` was measured, as the time since the machine started. */
  readonly askedMs: number
  /**
   * Receives the started process, whose standard input, output and error are then pipes. Without
   * this callback, the command inherits those of this program.
   */
  readonly onStart?: ((command: ChildProcess) => void) | undefined
}

/** The exit code of a command as shells return it, or the reason why the command did not start. */
export type Ended = { readonly exitCode: number } | { readonly problem: string }

/** A command that runs with its watchdog. */
export class Child implements SignalRelay.Recipient {
  readonly isLeader: boolean = !hasTerminal()
  /** True if this program has received a stop signal, and the command has got that signal too. */
  isAskedToStop = false
  #order: Watchdog.Order
  #process: ChildProcess | undefined
  #leaveRelay = (): void => {}
  readonly #finishMs: number
  /** The timer that passes on a postponed signal after `finishMs`, and when that signal arrived. */
  #postponed: { readonly timer: NodeJS.Timeout; readonly sinceMs: number } | undefined

  constructor({ askedMs, finishMs, graceMs, killMs, mark, remainingMs }: Options) {
    const session = this.isLeader ? undefined : ProcessTree.ownSession()
    const target = { pid: undefined, isLeader: this.isLeader, session, mark }
    this.#finishMs = finishMs
    this.#order = { target, endMs: askedMs + remainingMs, graceMs, killMs, isTerminated: false }
  }

  /** Starts the watchdog and then the command. Calls `onEnd` when the command has ended. */
  start({ args, command, environment, onStart }: Options, onEnd: (ended: Ended) => void): void {
    this.#tell({})
    this.#leaveRelay = SignalRelay.add(this)
    const child = spawn(command, args, {
      detached: this.isLeader,
      env: { ...process.env, ...environment },
      stdio: onStart === undefined ? "inherit" : "pipe"
    })
    this.#process = child
    onStart?.(child)
    child.once("error", ({ message }) => {
      if (child.pid === undefined) onEnd({ problem: message })
    })
    child.once(
      // Unlike `exit`, `close` comes only after all output has been read.
      "close",
      (code, signal) => onEnd({ exitCode: code ?? (signal === null ? 128 : convertProcessSignalToExitCode(signal)) })
    )
    if (child.pid !== undefined) this.#tell({ target: { ...this.#order.target, pid: child.pid } })
  }

  /** Tells the watchdog that the lock has been renewed. */
  extend(askedMs: number, remainingMs: number): void {
    this.#tell({ endMs: askedMs + remainingMs })
  }

  /** Ends the command because the lock is lost. The watchdog kills it if it doesn't end in time. */
  terminate(): void {
    if (this.#order.isTerminated) return
    this.#tell({ isTerminated: true })
    this.signal("SIGTERM")
  }

  get isEnding(): boolean {
    return this.#order.isTerminated
  }

  /**
   * Passes on a signal that this program has received, unless the terminal has already sent it to
   * the command (`isDelivered`). SIGTERM and SIGINT are postponed by `finishMs`, so that the
   * command can finish its work. A second such signal ends that wait.
   */
  receive(name: NodeJS.Signals, isDelivered: boolean): void {
    const pass = (): void => {
      this.isAskedToStop ||= SignalRelay.stops.has(name)
      if (!isDelivered) this.signal(name)
    }
    if (isDelivered || !postponable.has(name) || this.#finishMs === 0 || this.isEnding) return pass()
    if (this.#postponed === undefined) {
      const timer = setTimeout(pass, Math.min(this.#finishMs, timerMsMax))
      this.#postponed = { timer, sinceMs: performance.now() }
    } else if (performance.now() - this.#postponed.sinceMs > sameSignalMs) {
      clearTimeout(this.#postponed.timer)
      pass()
    }
  }

  signal(name: NodeJS.Signals): void {
    if (this.#process?.pid !== undefined) ProcessTree.signal(this.#order.target, name)
  }

  /** Returns whether processes of the command still run, such as its background jobs. */
  get isRunning(): boolean {
    return this.#process?.pid !== undefined && ProcessTree.running(this.#order.target).length > 0
  }

  /**
   * Stops watching the command and passing signals to it. Call this once the command and its
   * background jobs have ended.
   */
  close(): void {
    clearTimeout(this.#postponed?.timer)
    WatchdogStarter.forget(this.#order)
    this.#leaveRelay()
  }

  #tell(news: Partial<Watchdog.Order>): void {
    this.#order = { ...this.#order, ...news }
    WatchdogStarter.follow(this.#order)
  }
}
