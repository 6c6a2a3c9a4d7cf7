/**
 * Sends the small writes of one tick as one command, because a command costs the servers more than
 * a small write. Each write stays a transaction of its own. The writes keep their order, unless the
 * leader rolls some back and they are sent again.
 *
 * A small write has at most 16 KiB and returns no rows. The writes of one command are a "group". If
 * a group exceeds the time limit of statements, the client sends each of its writes again alone, so
 * later writes may overtake them.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Tracer from "effect/Tracer"
import * as Spans from "../../../services/observation/Spans.ts"
import { groupWritesMax } from "../model/Limits.ts"
import { groups, type Outcome, replies, type Run } from "../model/Messages.ts"
import type { SqlFailure } from "./DatabaseError.ts"

/**
 * The answer to one write of a group. `undefined` means that the write has not run, so its caller
 * sends it again as a command of its own.
 */
type Answer = Effect.Effect<Outcome | undefined, SqlFailure>

/**
 * Encodes a group again before it is sent, without the writes whose callers have given up. Returns
 * `undefined` to keep the present bytes. See `Revise` in `RequestKinds.ts`.
 */
export type Revise = (encode: (run: Run) => Uint8Array) => Uint8Array | undefined

type Send = (run: Run, revise?: Revise) => Effect.Effect<Outcome, SqlFailure>

interface Member {
  readonly work: Uint8Array
  readonly mayShare: boolean
  readonly spans: ReadonlyArray<Tracer.AnySpan> | undefined
  readonly resume: (answer: Answer) => void
  /** False once the caller has given up. */
  isAwaited: boolean
  onLeave?: () => void
}

const isAwaited = (member: Member): boolean => member.isAwaited

const memberBytesMax = 16 << 10

/**
 * The most groups in flight. Further writes are sent singly, so that the client's limit of waiting
 * requests applies to them.
 */
const underWayMax = 64

const outcomeAt = (outcome: Outcome | undefined, position: number): Outcome | undefined => {
  if (outcome?._tag !== "Several") return undefined
  const reply = outcome.replies[position]
  if (reply === undefined || reply.length === 0) return undefined
  const own = replies.decode(reply)
  return own._tag === "Done" ? { ...own, revision: outcome.revision } : own
}

export class WriteBatching {
  readonly #send: Send
  readonly #waiting = new Set<Member>()
  /** The number of groups without an answer. */
  #underWay = 0

  constructor(send: Send) {
    this.#send = send
  }

  #sendTogether(given: ReadonlyArray<Member>): Effect.Effect<unknown> {
    let members = given.filter(isAwaited)
    const answer = (exit: Exit.Exit<Outcome | undefined, SqlFailure>): void => {
      for (const [i, { resume }] of members.entries()) resume(Exit.map(exit, (outcome) => outcomeAt(outcome, i)))
    }
    if (members.length <= 1 || this.#underWay >= underWayMax) return Effect.sync(() => answer(Exit.succeed(undefined)))
    const group = (): Run => ({ work: groups.encode(members.map(({ work }) => work)), skip: 0, isGroup: true })
    const whole = this.#send(group(), (encode) => {
      if (members.every(isAwaited)) return undefined
      members = members.filter(isAwaited)
      return encode(group())
    })
    const spans = members.flatMap((member) => member.spans ?? [])
    const traced = spans.length === 0 ? whole : Effect.provideService(whole, Spans.Sharing, spans)
    const sent = Effect.catchTag(traced, "TooLarge", () => Effect.undefined)
    this.#underWay++
    return Effect.map(Effect.forkDetach(sent, { startImmediately: true }), (fiber) => {
      // Withdraw the command when its last caller gives up, unless it has already been sent.
      for (const member of members) member.onLeave = () => members.some(isAwaited) || fiber.interruptUnsafe()
      fiber.addObserver((exit) => {
        this.#underWay--
        answer(exit)
      })
    })
  }

  readonly #flush: Effect.Effect<void> = Effect.suspend(() => {
    const all: Array<Array<Member>> = []
    for (const member of this.#waiting) {
      const last = all.at(-1) ?? []
      if (member.mayShare && last[0]?.mayShare === true && last.length < groupWritesMax) last.push(member)
      else all.push([member])
    }
    this.#waiting.clear()
    return Effect.forEach(all, (members) => this.#sendTogether(members), { discard: true })
  })

  /**
   * Adds a write to the waiting group. The first write also schedules the flush, in the same
   * synchronous step. If adding and scheduling were two effects, the fiber could pause between
   * them, and leave the group waiting without a flush.
   */
  #join(work: Uint8Array, mayShare: boolean, context: Context.Context<never>): Answer {
    return Effect.callback((resume) => {
      if (this.#waiting.size === 0 && !mayShare) return resume(Effect.undefined)
      const member: Member = { work, mayShare, spans: Spans.current(), resume, isAwaited: true }
      if (this.#waiting.add(member).size === 1) {
        Effect.runForkWith(context)(Effect.andThen(Effect.yieldNow, this.#flush))
      }
      return Effect.sync(() => {
        member.isAwaited = false
        this.#waiting.delete(member)
        member.onLeave?.()
      })
    })
  }

  /**
   * Sends a write by the end of this tick, after all earlier ones. With `mayShare`, it can share
   * its command with other writes.
   */
  run(run: Run, mayShare: boolean): Effect.Effect<Outcome, SqlFailure> {
    return Effect.flatMap(
      Effect.withFiber(({ context }) => this.#join(run.work, mayShare && run.work.length <= memberBytesMax, context)),
      (outcome) => outcome === undefined ? this.#send(run) : Effect.succeed(outcome)
    )
  }
}
