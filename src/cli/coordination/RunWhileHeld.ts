/**
 * Runs a command while this program holds a lock, has won an election, or works on a job. The
 * comments below say "lock" for all three. If the program loses the lock, the command is ended
 * before another program can take over. A separate process, the watchdog (`child/Watchdog.ts`),
 * ends the command if this program is killed or paused.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { type Held, LockTimeout } from "../../features/coordination/Lock.ts"
import { KeyValueClient, make } from "../../layers/kv/KeyValueClient.ts"
import { explanation } from "../../services/errors/Obstacle.ts"
import { NoLeader, RaftClient } from "../../services/RaftClient.ts"
import { bootTimeMs } from "../../services/time/BootTime.ts"
import * as Client from "../Client.ts"
import * as Executable from "../Executable.ts"
import { asRunner, CommandExited, CommandFailed, heldByOthers } from "../ExitCodes.ts"
import { stopOnHangUps, Stopping } from "../Signals.ts"
import * as StandardError from "../text/StandardError.ts"
import { Child, type Ended, type Options } from "./child/Child.ts"
import * as SignalRelay from "./child/SignalRelay.ts"

/** A command with its arguments, and the time to live of its lock. */
export interface Command {
  readonly words: ReadonlyArray<string>
  /** Extra environment variables for the command, besides those that describe the lock. */
  readonly environment?: Readonly<Record<string, string>>
  readonly ttlMs: number
  readonly graceMs: number
  /** The time for which the command may go on after this program was asked to stop. */
  readonly finishMs: number
}

/**
 * The pause between two messages that tell the watchdog how long the lock is still held, as a
 * fraction of the time to live.
 */
const informPart = 1 / 20

/**
 * The longest pause between two messages to the watchdog. With a very long time to live, the pause
 * could otherwise exceed the maximum delay of Node's timers.
 */
const informMsMax = 60_000

/** SIGKILL is sent when only this fraction of the time to live is left. */
const killPart = 1 / 20

/**
 * Normally `titan lock` itself sends SIGTERM to the command. The watchdog is the fallback, and
 * sends it later by this fraction of the time to live.
 */
const watchdogDelayPart = 1 / 40

/** The interval for checking whether the processes have ended after SIGTERM. */
const lookMs = 20

/** The interval for checking whether the command's background jobs have ended. */
const jobLookMs = 200

/**
 * If background jobs outlive the command by this time, a warning tells the user that the lock is
 * kept for them.
 */
const jobNoticeMs = 2000

/** The lock or the job for which a command runs. */
export interface Purpose {
  /** Environment variables that describe the lock or the job to the command. */
  readonly environment: Readonly<Record<string, string>>
  /** The name of a variable in `environment` whose value identifies this command's processes. */
  readonly mark: string
  /** Returns the time that is left until another program may get the lock or the job. */
  readonly remainingMs: Effect.Effect<number>
  readonly onStart?: Options["onStart"]
  /**
   * Runs after the command has exited, to wait for the rest of its work, such as background jobs.
   */
  readonly afterwards: (child: Child) => Effect.Effect<void>
}

const start = Effect.fnUntraced(function*(given: Command, purpose: Purpose) {
  const { environment, finishMs, graceMs, ttlMs, words: [command = "", ...args] } = given
  const askedMs = bootTimeMs()
  const remainingMs = yield* purpose.remainingMs
  const options = {
    command,
    args,
    environment: { ...environment, ...purpose.environment },
    mark: `${purpose.mark}=${purpose.environment[purpose.mark]}`,
    graceMs: graceMs - ttlMs * watchdogDelayPart,
    killMs: ttlMs * killPart,
    finishMs,
    askedMs,
    remainingMs,
    onStart: purpose.onStart
  }
  const ended = yield* Deferred.make<Ended>()
  const child = new Child(options)
  child.start(options, (how) => Deferred.doneUnsafe(ended, Effect.succeed(how)))
  return { child, ended: Deferred.await(ended) }
})

/** Tells the watchdog about renewals of the lock. */
const inform = (child: Child, { remainingMs }: Purpose, ttlMs: number): Effect.Effect<never> =>
  Effect.forever(Effect.gen(function*() {
    yield* Effect.sleep(Math.min(ttlMs * informPart, informMsMax))
    const askedMs = bootTimeMs()
    child.extend(askedMs, yield* remainingMs)
  }))

/** Waits for background jobs, because they may still do the work that the lock protects. */
const jobsEnded = Effect.fnUntraced(function*(child: Child, { words: [command = ""] }: Command) {
  for (let waitedMs = 0; child.isRunning; waitedMs += jobLookMs) {
    if (waitedMs === jobNoticeMs) {
      yield* StandardError.warn(
        `${command} has ended, but the lock is kept until its background jobs end, too. Start them with setsid if they don't need the lock`
      )
    }
    yield* Effect.sleep(jobLookMs)
  }
})

/** Ends the command and its background jobs within the time that is left. */
const end = Effect.fnUntraced(function*(child: Child, { remainingMs }: Purpose, { graceMs, ttlMs }: Command) {
  child.terminate()
  const sinceMs = bootTimeMs()
  while (child.isRunning) {
    // Kill the command after `graceMs`, or shortly before the lock expires. The second limit alone
    // is not enough, because `remainingMs` never runs out while the lock is still being renewed.
    const isOver = bootTimeMs() - sinceMs >= graceMs || (yield* remainingMs) <= ttlMs * killPart
    if (isOver) child.signal("SIGKILL")
    yield* Effect.sleep(lookMs)
  }
})

/** Describes how a command has ended. */
export interface Outcome {
  readonly exitCode: number
  /**
   * True if this program was asked to stop by a signal, and the command got that signal too and
   * then failed.
   */
  readonly isStopped: boolean
}

/**
 * Runs the command until it has ended by itself. If this effect is interrupted, as when the lock is
 * lost, it ends the command before another program can get the lock.
 */
export const runFor = (command: Command, purpose: Purpose): Effect.Effect<Outcome, CommandFailed> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.gen(function*() {
      const { child, ended } = yield* start(command, purpose)
      const all = ended.pipe(
        Effect.tap((how) => "exitCode" in how ? SignalRelay.awaitSameSignal(how.exitCode) : Effect.void),
        Effect.tap(() => purpose.afterwards(child))
      )
      const how = yield* restore(Effect.raceFirst(all, inform(child, purpose, command.ttlMs))).pipe(
        Effect.onInterrupt(() => end(child, purpose, command)),
        Effect.ensuring(Effect.sync(() => child.close()))
      )
      if ("exitCode" in how) {
        const { exitCode } = how
        return { exitCode, isStopped: exitCode !== 0 && (child.isAskedToStop || SignalRelay.hasCaused(exitCode)) }
      }
      return yield* new CommandFailed({
        exitCode: Executable.notExecutable,
        message: `${JSON.stringify(command.words[0])} could not be started: ${how.problem}`,
        tag: "NotExecutable"
      })
    })
  )

/** Runs the command, and waits for its background jobs, too. */
export const run = (command: Command, { key, name, remainingMs, token }: Held): Effect.Effect<Outcome, CommandFailed> =>
  runFor(command, {
    environment: { TITAN_LOCK_NAME: name, TITAN_LOCK_KEY: key, TITAN_LOCK_TOKEN: String(token) },
    mark: "TITAN_LOCK_KEY",
    remainingMs,
    afterwards: (child) => jobsEnded(child, command)
  })

/**
 * Makes this program exit with the code of the command that has just ended, even if a signal
 * interrupts the program before it has released the lock.
 */
export const keepExitCode = (exitCode: number): Effect.Effect<void> =>
  Effect.map(Stopping, (stopping) => void (stopping.exitCode = exitCode))

/**
 * Converts an error into this program's exit code and message. If `--wait` runs out because others
 * hold the lock, that is a normal outcome. Its message is printed only on a terminal or with
 * `--json`, because cron sends a mail for any output.
 */
const toFailure = (error: Client.Refusal, { json }: Client.Flags): CommandFailed | CommandExited => {
  if (!(error instanceof LockTimeout)) return Client.toFailed(error)
  if (!json && !process.stderr.isTTY) return new CommandExited({ exitCode: heldByOthers })
  return new CommandFailed({
    exitCode: heldByOthers,
    message: `the command was not run, because others hold the lock ${JSON.stringify(error.name)}`,
    tag: error._tag,
    outcome: error.outcome
  })
}

/**
 * Fills in a `NoLeader` error that doesn't say why each server is unreachable, by asking the
 * servers for their status. The client lists these reasons only when it gives up itself, so an
 * error that was raised earlier has none.
 */
const withReasons = <E>(error: E): Effect.Effect<never, E | NoLeader, RaftClient> =>
  Effect.gen(function*() {
    if (!(error instanceof NoLeader) || error.attempts.length > 0) return yield* Effect.fail(error)
    const servers = yield* (yield* RaftClient).status
    const attempts = servers.flatMap((one) =>
      one._tag === "Down" ? [{ url: one.url, ...explanation(one.reason, one.obstacle) }] : []
    )
    return yield* new NoLeader({ deadlineMs: error.deadlineMs, attempts })
  })

/** Runs `work` with a client for the cluster. Ends with the exit code that `work` returns. */
export const withStore = Effect.fnUntraced(function*<E extends Client.Refusal>(
  flags: Client.Flags,
  work: Effect.Effect<number, E, KeyValueClient>
) {
  yield* stopOnHangUps
  const withClient = Effect.provideServiceEffect(work, KeyValueClient, Effect.map(RaftClient, make)).pipe(
    Effect.catch(withReasons)
  )
  const exitCode = yield* Effect.mapError(
    Client.withClient(flags, Effect.mapError(withClient, (error) => toFailure(error, flags)), flags.timeoutMs),
    (error) => error instanceof CommandFailed ? asRunner(error) : error
  )
  if (exitCode !== 0) return yield* new CommandExited({ exitCode })
})
