/**
 * Passes signals on to the commands that this process runs. While at least one command runs, a
 * signal goes to the commands instead of ending this program.
 */
import * as Effect from "effect/Effect"
import { convertProcessSignalToExitCode } from "node:util"
import { sameSignalMs } from "../../../server/start/StopSignals.ts"
import { replaceListeners } from "../../Signals.ts"
import { ownSession } from "./ProcessTree.ts"

/** A command that runs. */
export interface Recipient {
  /** True if the command leads its own session, and false if it shares this process's terminal. */
  readonly isLeader: boolean
  /** True if the command has to end, because its lock is lost. */
  readonly isEnding: boolean
  /** `isDelivered` is true if the command has got the signal from its terminal. */
  readonly receive: (name: NodeJS.Signals, isDelivered: boolean) => void
}

/** Signals that a terminal never sends. */
const directed = ["SIGTERM", "SIGUSR1", "SIGUSR2"] as const

/**
 * Signals that a terminal also sends to the command directly. They aren't passed on to a command
 * that shares the terminal, because it would get them twice.
 */
const shared = ["SIGINT", "SIGQUIT", "SIGHUP"] as const

/** Signals that ask a program to stop. */
export const stops: ReadonlySet<NodeJS.Signals> = new Set(["SIGTERM", "SIGINT", "SIGHUP"])

const recipients = new Set<Recipient>()
const restore: Array<() => void> = []
const waiting = new Set<() => void>()
/** The last of the signals in `stops` that this program has received. */
let latest: NodeJS.Signals | undefined
/** True if this program must not go on after its command. */
let mustStop = false

/**
 * Returns true if the terminal sends this signal to the commands, too. SIGHUP is a special case: a
 * terminal that closes sends it only to its session leader. A shell in that role passes the signal
 * on to all its jobs. But if this process is the session leader, the commands haven't got the
 * signal.
 */
const isSentToAll = (name: NodeJS.Signals): boolean =>
  shared.some((one) => one === name) && !(name === "SIGHUP" && ownSession() === process.pid)

const receive = (name: NodeJS.Signals): void => {
  const isShared = isSentToAll(name)
  for (const one of recipients) one.receive(name, isShared && !one.isLeader)
  if (!stops.has(name)) return
  latest = name
  // SIGTERM always stops this program. SIGINT and SIGHUP do so only if all commands are already
  // ending, because a command may handle them and go on, for example by reloading its files.
  if (name === "SIGTERM" || [...recipients].every(({ isEnding }) => isEnding)) mustStop = true
  for (const resume of waiting) resume()
}

/** Forwards this program's signals to a command until the returned function is called. */
export const add = (recipient: Recipient): () => void => {
  if (recipients.size === 0) {
    latest = undefined
    mustStop = false
    for (const name of [...directed, ...shared]) restore.push(replaceListeners(name, () => receive(name)))
    // Undo Ctrl-Z by continuing the process group at once. A suspended program can't renew its
    // lock, so the watchdog would kill the command.
    restore.push(replaceListeners("SIGTSTP", () => process.kill(0, "SIGCONT")))
  }
  recipients.add(recipient)
  return () => {
    if (recipients.delete(recipient) && recipients.size === 0) { for (const one of restore.splice(0)) one() }
  }
}

/** Waits until this program receives one of the signals in `stops` while a command runs. */
export const stopAsked: Effect.Effect<void> = Effect.callback((resume) => {
  const done = () => resume(Effect.void)
  waiting.add(done)
  return Effect.sync(() => waiting.delete(done))
})

/**
 * Returns true if `exitCode` shows that the command died of the latest stop signal that this
 * program received.
 */
export const hasCaused = (exitCode: number): boolean =>
  latest !== undefined && exitCode === convertProcessSignalToExitCode(latest)

/**
 * If a signal such as SIGTERM has ended the command, waits briefly for this program to get one too.
 * A service manager may signal all processes of a service in any order, so the command's signal may
 * come first. Without the wait, that stop would look like a failure of the command.
 */
export const awaitSameSignal = (exitCode: number): Effect.Effect<void> =>
  latest === undefined && [...stops].some((name) => exitCode === convertProcessSignalToExitCode(name))
    ? Effect.asVoid(Effect.timeoutOption(stopAsked, sameSignalMs))
    : Effect.void

/** Returns whether this program was asked to stop while the last command ran. */
export const isStopAsked = (): boolean => mustStop

/**
 * Stops this program if a signal asked for that while the last command ran. That signal went to the
 * command, so `titan elect` would otherwise wait for the leadership again.
 */
export const stopIfAsked: Effect.Effect<void> = Effect.sync(() => void (mustStop && process.emit("SIGTERM")))
