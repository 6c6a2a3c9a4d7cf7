/**
 * Tracks the commands that the leader's state machine runs before they are in the log, such as SQL
 * writes (`EarlyWork.ts`). A retry that arrives while the command runs waits for the same answer. A
 * later retry is answered from the session. So each command takes effect once.
 *
 * A client may *poll* a slow command: it gets the answer "still running", and asks again.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Sequenced } from "../../../domain/Entry.ts"
import * as Log from "../../../domain/Log.ts"
import { hasDiverged } from "../../../domain/NodeState.ts"
import { Overloaded, type ProposeError, type SessionExpired, Stopped } from "../../errors/RaftErrors.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import { type EarlyWork, type Ending, type NodeAccess, smallBytesMax } from "../../machine/interface/EarlyWork.ts"
import { commandIn } from "../../machine/interface/EntryCommand.ts"
import * as SessionContent from "../../snapshot-content/SessionContent.ts"
import type { Storage } from "../../Storage.ts"
import * as Timer from "../../time/Timer.ts"
import { Holdings, type Origin } from "../Fairness.ts"
import { noQuery } from "../reads/NoQuery.ts"
import { forMachine } from "./ChangeRequests.ts"
import type { Asked, NodeRequests, Parts } from "./NodeRequests.ts"

/** The most memory for running commands, and for answers that are kept for a later poll. */
const bytesMax = 128 << 20
/**
 * New large commands are refused once this much memory is in use. The rest is for small commands,
 * and for those that continue work which has already begun.
 */
const largeBytesMax = 64 << 20
/** The memory that is counted for each command or kept answer, in addition to its own bytes. */
const overheadBytes = 1024

/**
 * A polling client gets the answer "still running" once it has waited this long. Waiting callers
 * are checked at the same interval, so that answer comes within twice this time.
 */
const pollMs = 60

/**
 * Clients of earlier releases send the whole command again with each poll. To limit that traffic,
 * the answer to a poll waits 1 ms longer for each `bytesPerMs` of the command.
 */
const bytesPerMs = 2000
const longerMsMax = 500

/**
 * How long an answer is kept for the client's next poll, if its command ended without a log entry.
 * The session can't repeat such an answer.
 */
const keptMs = 10_000

/**
 * A command counts as awaited by its client for this long after the client's latest request. The
 * value is the default deadline of clients.
 */
const awaitedMs = 5000

type Caller = (ending: Ending) => void

interface Running {
  callers: Array<Caller>
  /**
   * How long a caller waits before it gets the answer "still running". It is infinite unless the
   * client polls.
   */
  waitMs: number
  /** The time at which the first of `callers` arrived, or at which `kept` was set. */
  sinceMs: number
  /** An answer that waits for the next poll, and the function that frees its memory. */
  kept?: { readonly answer: Uint8Array; readonly forget: () => void }
}

const keyOf = ({ sequence, session }: Sequenced): string => `${session} ${sequence}`

const running = Exit.succeed(Reply.running)

type Appending = Pick<Parts, "isStopped" | "now" | "requests" | "turns"> & Partial<Pick<Parts, "traces">>

/**
 * Proposes an entry directly to the core. It bypasses the pacing of writes (`Fairness.ts`), which
 * would change the order of entries.
 */
const append = (parts: Appending, asked: Asked, onEnd: Caller, release?: () => void): void => {
  if (parts.isStopped()) return onEnd(Exit.fail(new Stopped()))
  const requestId = parts.requests.proposal(parts.now(), asked.command.length, onEnd, 0, release)
  if (asked.span !== undefined) parts.traces?.began(requestId, parts.now(), asked.span)
  parts.turns.offer({ _tag: "Propose", proposals: [{ requestId, bytes: asked.command, sequenced: asked.sequenced }] })
}

export class EarlyCommands {
  readonly #parts: Appending
  readonly #isStalled: () => boolean
  readonly #inSessions = new Map<string, Running>()
  readonly #shares = new Holdings()
  #bytes = 0
  readonly timer: Timer.Timer

  constructor(parts: Appending, isStalled: () => boolean) {
    this.#parts = parts
    this.#isStalled = isStalled
    this.timer = Timer.make(parts.now, () => this.#answerPolls())
  }

  #answerPolls(): void {
    const nowMs = this.#parts.now()
    for (const one of this.#inSessions.values()) {
      if (one.kept !== undefined && nowMs - one.sinceMs >= keptMs) one.kept.forget()
      // Each "still running" answer renews the client's deadline. Send none while the log commits
      // nothing, so that the client times out.
      if (nowMs - one.sinceMs < one.waitMs || this.#isStalled()) continue
      for (const caller of one.callers.splice(0)) caller(running)
    }
    if (this.#inSessions.size > 0) this.timer.arm(nowMs + pollMs)
  }

  /** Returns true if an earlier attempt is running. Its answer then goes to `caller` too. */
  join(sequenced: Sequenced, caller: Caller, pollBytes = 0): boolean {
    const key = keyOf(sequenced)
    const earlier = this.#inSessions.get(key)
    if (earlier === undefined) return false
    if (earlier.waitMs < Infinity) earlier.waitMs = pollMs + Math.min(pollBytes / bytesPerMs, longerMsMax)
    if (earlier.kept !== undefined) {
      earlier.kept.forget()
      caller(Exit.succeed(earlier.kept.answer))
    } else if (earlier.callers.push(caller) === 1) earlier.sinceMs = this.#parts.now()
    return true
  }

  #count(origin: Origin, bytes: number): void {
    this.#bytes += bytes
    this.#shares.add(origin, bytes)
  }

  #keep(key: string, one: Running, origin: Origin, answer: Uint8Array): void {
    const bytes = answer.length + overheadBytes
    const forget = (): void => {
      this.#inSessions.delete(key)
      this.#count(origin, -bytes)
    }
    this.#count(origin, bytes)
    one.kept = { answer, forget }
    one.sinceMs = this.#parts.now()
  }

  /** Lets the machine run a command. `release` frees the room that a quota has reserved for it. */
  run(
    work: EarlyWork,
    { command, sequenced, span }: Asked,
    origin: Origin,
    caller: Caller,
    release?: () => void
  ): void {
    const { now, requests } = this.#parts
    const isLarge = command.length > smallBytesMax && work.isContinuation?.(command) !== true
    if (!this.#shares.hasRoom(origin, (isLarge ? largeBytesMax : bytesMax) - this.#bytes)) {
      release?.()
      return caller(Exit.fail(requests.counts.refuse(new Overloaded())))
    }
    const bytes = command.length + overheadBytes
    const key = sequenced && keyOf(sequenced)
    const one: Running = { callers: [caller], waitMs: Infinity, sinceMs: now() }
    this.#count(origin, bytes)
    if (key !== undefined && this.#inSessions.set(key, one).size === 1) this.timer.arm(one.sinceMs + pollMs)
    const end = (ending: Ending, isInLog: boolean): void => {
      this.#count(origin, -bytes)
      if (key !== undefined && !isInLog && Exit.isSuccess(ending) && one.callers.length === 0) {
        return this.#keep(key, one, origin, ending.value)
      }
      if (key !== undefined) this.#inSessions.delete(key)
      for (const waiting of one.callers.splice(0)) waiting(ending)
    }
    work.run({
      command,
      allowPolling: () => void (one.waitMs = pollMs),
      isAwaited: () => now() - one.sinceMs < awaitedMs,
      append: (entry, onEnd) =>
        append(this.#parts, { command: entry, sequenced, span }, (ending) => {
          onEnd()
          end(ending, true)
        }, release),
      answer: (ending) => {
        release?.()
        end(ending, false)
      }
    })
  }
}

/**
 * Makes a large transaction wait while the log is three quarters full and a snapshot is under way,
 * so that other commands still have room.
 */
export const untilRoomInLog = (parts: Pick<Parts, "turns">): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { isTakingSnapshot, log, settings } = parts.turns.state()
    const isCrowded = isTakingSnapshot && 4 * log.bytes >= 3 * settings.logBytesMax
    return isCrowded ? Effect.delay(untilRoomInLog(parts), pollMs) : Effect.void
  })

export const accessTo = (
  parts: Appending & Pick<Parts, "compactor" | "disk" | "handOvers">,
  requests: Pick<NodeRequests, "read" | "readStale">,
  { openSnapshot }: Storage["Service"]
): NodeAccess => ({
  disk: parts.disk,
  term: () => parts.turns.state().term,
  hasDiverged: () => hasDiverged(parts.turns.state()),
  append: (command) =>
    Effect.andThen(
      untilRoomInLog(parts),
      Effect.callback<Uint8Array, ProposeError | SessionExpired>((resume) =>
        append(parts, { command, sequenced: undefined }, resume)
      )
    ),
  confirm: requests.read(noQuery),
  askStore: (query) => Effect.map(requests.readStale(query), ({ answer }) => answer),
  handOver: forMachine(parts),
  requestSnapshot: Effect.ignore(parts.compactor.take),
  readSnapshot: (read) =>
    Effect.scoped(
      Effect.flatMap(
        openSnapshot,
        (reader) => reader === undefined ? Effect.void : Effect.asVoid(SessionContent.read(reader.content, read))
      )
    ),
  commandAt: (index) => {
    const entry = Log.entryAt(parts.turns.state().log, index)
    const command = entry && commandIn(entry)
    return entry && command && { term: entry.term, command }
  }
})
