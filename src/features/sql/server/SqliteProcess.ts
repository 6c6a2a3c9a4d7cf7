/** Runs a connection of SQLite in a process of its own, or in this thread for tests. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { type ChildProcess, spawn } from "node:child_process"
import { dirname } from "node:path"
import type { Duplex, Readable, Writable } from "node:stream"
import { asEvent } from "../../../services/scheduling/Handoffs.ts"
import {
  type Answer,
  type Call,
  callToFrame,
  Frames,
  passedOver,
  perform,
  timedOut,
  toFrame,
  type Trouble
} from "../engine/ProcessCalls.ts"
import * as ThreadTimeLimit from "../engine/ThreadTimeLimit.ts"
import { type Additions, withCall, type WithOptions } from "../engine/UserFunctions.ts"
import { processIdleMs } from "../model/Limits.ts"
import { open, type Opened, type Opening, type Role } from "../process/ConnectionKinds.ts"
import { source } from "./ProgramSource.ts"

/** A call has failed because of its environment, such as a full disk, and not its statement. */
export class HostError extends Data.TaggedError("HostError")<Trouble> {}

/** The time limit of a call. `onTime` gets the time that it has taken. */
export interface Timed {
  readonly limitMs: number
  readonly onTime?: (ms: number) => void
}

type Method<R extends Role, M extends keyof Opened<R>> = Extract<Opened<R>[M], (...values: never) => unknown>

/**
 * Runs calls on one SQLite connection, in order. The connection opens at the first call. If it has
 * ended, the next call opens a new one.
 */
export interface Host<R extends Role> {
  readonly call: <M extends keyof Opened<R> & string>(
    method: M,
    values: Parameters<Method<R, M>>,
    timed?: Timed
  ) => Effect.Effect<ReturnType<Method<R, M>>, HostError>
  /** Closes the connection, and fails the calls without an answer. */
  readonly stop: Effect.Effect<void>
}

export type MakeHost = <R extends Role>(opening: () => Opening<R>) => Host<R>

const toEffect = (answer: Answer): Effect.Effect<never, HostError> =>
  "trouble" in answer ? Effect.fail(new HostError(answer.trouble)) : Effect.succeed(answer.value as never)

/**
 * Runs calls synchronously in this thread, so that simulations are deterministic. The exception is
 * a statement that takes about as long as its time limit.
 */
export const inThread: MakeHost = (opening) => {
  let opened: Opened<Role> | undefined
  const target = (): object => opened ??= open(opening())
  return {
    call: (method, values, timed) =>
      Effect.suspend(() => toEffect(ThreadTimeLimit.within(timed?.limitMs, () => perform(target, { method, values })))),
    stop: Effect.sync(() => {
      opened?.close()
      opened = undefined
    })
  }
}

interface Waiting {
  readonly call: Call
  readonly timed?: Timed | undefined
  readonly resume: (result: Effect.Effect<never, HostError>) => void
}

/** The time limit for starting a process. A slower one is treated as if it had died. */
const startMs = 10_000

/**
 * The script that a new process starts with. It reads the program from standard input and runs it,
 * unless the text is incomplete because the server has died while sending it.
 */
const loader = `{ const text = fs.readFileSync(0, "utf8"); if (text.length === ${source.length}) (0, eval)(text) }`

export const closed: Trouble = { message: "the database is closed", isFatal: false }

/**
 * Runs the application's own SQL functions in this process when a SQLite process calls them. The
 * SQLite process blocks until it has each result.
 */
const answerCallbacks = (pipe: Duplex | undefined, { options: { additions } }: WithOptions): void => {
  const requests = new Frames<Parameters<Additions["call"]>>()
  pipe?.on("data", (piece: Buffer) => {
    for (const request of requests.add(piece)) pipe.write(toFrame(additions?.call(...request)))
  })
}

class Process {
  readonly #opening: () => Opening
  readonly waiting: Array<Waiting> = []
  #child: ChildProcess | undefined
  /** Resolves when the previous process has ended, and so has given up its locks. */
  #ended: Promise<unknown> = Promise.resolve()
  #sent = 0
  #isFlushing = false
  #timer: NodeJS.Timeout | undefined

  constructor(opening: () => Opening) {
    this.#opening = opening
  }

  #start(): ChildProcess {
    const opening = this.#opening()
    // The process works and keeps its temporary files beside the database. The data directory may
    // be the only one that the server can write, and that no build deletes.
    const folder = dirname(opening.options.path)
    // The server's options, such as a debugger's port or preloaded modules, are not for SQLite.
    const env = { ...process.env, NODE_OPTIONS: "", SQLITE_TMPDIR: folder }
    // Limit V8's young generation in the process that runs the leader's writes. Otherwise the rows
    // of a large statement would make V8 reserve 128 MiB for that generation.
    const flags = opening.role === "Writers" ? ["--max-semi-space-size=8", "--expose-gc"] : []
    const child = spawn(process.execPath, [...flags, "--no-warnings", "--eval", loader], {
      cwd: folder,
      env,
      stdio: ["pipe", "ignore", "inherit", "pipe", "pipe", "pipe", "pipe"],
      windowsHide: true
    })
    const onEnd = (how: unknown): void => {
      if (child !== this.#child) return
      this.end({ message: `the process of SQLite has ended (${how})`, isFatal: false, hasEnded: true })
    }
    child.on("error", onEnd).on("exit", (code, signal) => onEnd(signal ?? `exit code ${code}`))
    for (const pipe of child.stdio ?? []) pipe?.on("error", () => {})
    const frames = new Frames<Answer>()
    ;(child.stdio?.[4] as Readable | undefined)?.on("data", (piece: Buffer) => {
      if (child === this.#child) asEvent(() => this.#receive(frames.add(piece)))
    })
    answerCallbacks(child.stdio?.at(6) as Duplex | undefined, opening)
    child.stdin?.end(source)
    this.#write(child, toFrame(withCall(opening, undefined)))
    // Put a dummy call first, whose answer shows that the connection is open. Only then does the
    // time limit of the first real call begin. The start has its own limit, except in the role
    // `Statements` (for logs up to feature level 3), which may have to recover a long WAL first.
    const late = opening.role === "Statements" ? undefined : setTimeout(onEnd, startMs, "it did not start in time")
    this.waiting.unshift({ call: { method: "toString", values: [] }, resume: () => clearTimeout(late) })
    return child
  }

  #write(child: ChildProcess, bytes: Buffer): void {
    ;(child.stdio?.[3] as Writable | undefined)?.write(bytes)
  }

  #receive(answers: ReadonlyArray<Answer>): void {
    if (answers.length === 0) return
    const answered = this.waiting.splice(0, answers.length)
    this.#sent -= answers.length
    this.#watchFirst()
    for (const [i, answer] of answers.entries()) {
      if (answer.ms !== undefined) answered[i]?.timed?.onTime?.(answer.ms)
      answered[i]?.resume(toEffect(answer))
    }
  }

  /** Starts the time limit of the call that the process is running. */
  #watchFirst(): void {
    clearTimeout(this.#timer)
    const [first] = this.waiting
    if (first === undefined && /^(?:Reader|SnapshotReaders|Checkpointer)$/.test(this.#opening().role)) {
      this.#timer = setTimeout(() => this.waiting.length === 0 && this.end(closed), processIdleMs).unref()
    }
    if (this.#sent === 0 || first?.timed === undefined) return
    // Let Node read the pipe once more before the call times out. If the server itself was paused,
    // the answer may be waiting there.
    const expire = (): void =>
      void setImmediate(() => {
        if (this.waiting[0] === first) this.end(timedOut)
      })
    this.#timer = setTimeout(expire, first.timed.limitMs)
  }

  /** Sends the calls of one tick together. */
  #flushSoon(): void {
    if (this.#isFlushing) return
    this.#isFlushing = true
    void this.#ended.then(() => {
      this.#isFlushing = false
      if (this.waiting.length === this.#sent) return
      try {
        this.#child ??= this.#start()
      } catch (error) {
        // `spawn` throws some errors, such as a lack of memory, instead of emitting them.
        return void this.end({ message: `cannot start the process of SQLite (${error})`, isFatal: false })
      }
      const child = this.#child
      const isIdle = this.#sent === 0
      const frames = this.waiting.slice(this.#sent).map(({ call }) => callToFrame(call))
      this.#write(child, frames.length === 1 ? frames[0] as Buffer : Buffer.concat(frames))
      this.#sent = this.waiting.length
      if (isIdle) this.#watchFirst()
    })
  }

  add(waiting: Waiting): void {
    this.waiting.push(waiting)
    this.#flushSoon()
  }

  /**
   * Kills the process, and fails its calls. After a timeout, only the first call fails with
   * `trouble`. The others haven't begun, and get `isPassedOver`, so that callers send them again.
   */
  end(trouble: Trouble): Promise<unknown> {
    const child = this.#child
    const failed = this.waiting.splice(0, trouble.isTimeout === true ? 1 : Infinity)
    const behind = this.waiting.splice(0)
    this.#child = undefined
    this.#sent = 0
    clearTimeout(this.#timer)
    if (child?.pid !== undefined && child.exitCode === null && child.signalCode === null) {
      this.#ended = new Promise((resolve) => child.once("exit", resolve))
      child.kill("SIGKILL")
    }
    for (const pipe of child?.stdio ?? []) pipe?.destroy()
    if (trouble.isTimeout === true) failed[0]?.timed?.onTime?.(Infinity)
    for (const { resume } of failed) resume(toEffect({ trouble }))
    for (const { resume } of behind) resume(toEffect(passedOver))
    return this.#ended
  }
}

export const inProcess: MakeHost = (opening) => {
  const running = new Process(opening)
  return {
    call: (method, values, timed) =>
      Effect.callback((resume) =>
        running.add({ call: { method, values, canWait: timed !== undefined }, timed, resume })
      ),
    // Killing the process is safe, because SQLite's files survive a crash at any moment.
    stop: Effect.asVoid(Effect.promise(() => running.end(closed)))
  }
}

/**
 * Wraps a host. After a failed sync, it calls `onFailure` and fails all later calls, because they
 * might start on an empty file.
 */
export const untilFailedSync = <R extends Role>(host: Host<R>, onFailure: (error: HostError) => void): Host<R> => {
  let failure: HostError | undefined
  const note = (error: HostError): Effect.Effect<void> =>
    Effect.sync(() => error.isFailedSync === true ? onFailure(failure = error) : undefined)
  return {
    ...host,
    call: (method, values, timed) =>
      Effect.suspend(() => failure ?? Effect.tapError(host.call(method, values, timed), note))
  }
}
