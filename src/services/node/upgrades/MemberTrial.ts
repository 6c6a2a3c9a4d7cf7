/**
 * Tries the conversion of one machine's state to its next version when the leader asks for it (a
 * *trial*, see `SwitchStep.ts`). The leader runs a trial too, by sending the same request to
 * itself.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { ticked } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import {
  IsHeapShort,
  IsRehearsal,
  needsMemory,
  type Trial,
  type UpgradeHooks
} from "../../machine/interface/UpgradeHooks.ts"
import type { CopyWork } from "../memory/CopyWork.ts"
import type { Heap } from "../memory/Heap.ts"
import type { MemoryKeeper } from "../memory/MemoryKeeper.ts"
import type { NodeBase } from "../NodePart.ts"
import { retryMs } from "../own-entries/OwnEntries.ts"
import type { Answer } from "./SwitchStep.ts"
import type { Question, TrialNote } from "./TrialNotes.ts"
import { endedProcess, type TrialRecord } from "./TrialRecord.ts"

export interface Parts extends NodeBase {
  /** Runs work until the node stops. */
  readonly fork: (work: Effect.Effect<void>) => Fiber.Fiber<void>
  readonly send: (to: NodeId, note: TrialNote) => void
  readonly memory: Pick<MemoryKeeper, "hasFree"> | undefined
  readonly heap: Pick<Heap, "max"> | undefined
  readonly copyWork: CopyWork
  /** `undefined` if the storage keeps no such notes. */
  readonly record: TrialRecord | undefined
}

/**
 * Servers keep their longer election timeouts for this long after a trial, so that they hear each
 * other again before the usual timeouts apply.
 */
const lingerMs = 1000

const problemLengthMax = 1000

interface Asked {
  readonly leader: NodeId
  question: Question
  isAnswerDue: boolean
  work?: Fiber.Fiber<void>
  result?: Answer
  /** The answer to "Prepare". It is "Reading" while the server reads its `TrialRecord`. */
  readiness?: Answer | "Reading"
}

export class MemberTrial {
  readonly #versions: UpgradeHooks
  readonly #parts: Parts
  #asked: Asked | undefined
  #patienceMs = 0
  #untilMs = -Infinity

  constructor(versions: UpgradeHooks, parts: Parts) {
    this.#versions = versions
    this.#parts = parts
  }

  /**
   * Returns the time to add to this server's timeouts, because a conversion may block any server
   * for that long. It is 0 while no trial is expected.
   */
  graceMs(nowMs: number): number {
    return nowMs < this.#untilMs ? this.#patienceMs : 0
  }

  #end(): void {
    this.#asked?.work?.interruptUnsafe()
    this.#asked = undefined
    this.#versions.discard()
    this.#untilMs = Math.min(this.#untilMs, this.#parts.now() + lingerMs)
  }

  /**
   * Records the leader's request to prepare, try or end a conversion. A conversion may block a
   * server, so servers lengthen their election timeouts first (`graceMs`). `observe` answers only
   * after the next turn of the node's loop, when that has happened.
   */
  onQuestion(leader: NodeId, question: Question): void {
    const known = this.#asked?.question
    if (known?.term === question.term && known.beganMs > question.beganMs) return
    if (question.step === "End") return this.#end()
    if (known?.term !== question.term || known.beganMs !== question.beganMs) this.#end()
    this.#asked ??= { leader, question, isAnswerDue: true }
    this.#asked.question = question
    this.#asked.isAnswerDue = true
    this.#patienceMs = question.patienceMs
    this.#untilMs = this.#parts.now() + question.patienceMs
    this.#parts.offer(ticked)
  }

  observe(state: NodeState): void {
    const asked = this.#asked
    if (asked === undefined) return
    const { beganMs, index, machine, step, term, version } = asked.question
    if (state.term !== term || this.#versions.running() >= version || this.#versions.newest < version) {
      return this.#end()
    }
    if (!asked.isAnswerDue || state.lastApplied < index) return
    if (step !== "Prepare") asked.work ??= this.#parts.fork(this.#convert(asked))
    const answer: Answer | undefined = step === "Prepare" ? this.#readiness(asked) : asked.result
    if (answer === undefined) return
    asked.isAnswerDue = false
    this.#parts.send(asked.leader, { _tag: "Answered", machine, term, beganMs, answer })
  }

  /** Identifies the conversion that the leader asks for, if it has a function `state`. */
  #conversionOf({ question: { machine, version } }: Asked): string | undefined {
    const text = this.#versions.functionText(version)
    return text && `${machine} ${version} ${text}`
  }

  /** Refuses a conversion that has ended the previous process before any other member tries it. */
  #readiness(asked: Asked): Answer | undefined {
    if (asked.readiness !== undefined) return asked.readiness === "Reading" ? undefined : asked.readiness
    const { fork, heap, offer, record } = this.#parts
    const conversion = this.#conversionOf(asked)
    if (conversion === undefined) return { _tag: "Ready" }
    const ready: Answer = { _tag: "Ready", heapBytes: Math.min(heap?.max.heap ?? Infinity, Number.MAX_SAFE_INTEGER) }
    if (record === undefined) return ready
    asked.readiness = "Reading"
    fork(Effect.map(record.hasEndedProcess(conversion), (has) => {
      asked.readiness = has ? endedProcess : ready
      offer(ticked)
    }))
    return undefined
  }

  /** Tries the conversion only if the heap has room for it, because the process would end. */
  #tryIfRoom(): Effect.Effect<Trial> {
    const { copyWork, memory } = this.#parts
    const failed: Trial = { _tag: "Failed", problem: needsMemory }
    const trying = Effect.gen({ self: this }, function*() {
      if (memory !== undefined && !memory.hasFree(yield* this.#versions.trialBytes)) return failed
      return yield* Effect.provideService(this.#versions.tryNext, IsHeapShort, copyWork.isShortNow)
    })
    const converting = copyWork.run("the conversion of a state", trying, { isAwaited: true })
    return Effect.map(converting, (trial) => trial ?? failed)
  }

  /**
   * Waits while the server reads a received snapshot. The machine's state may be dropped or half
   * restored then, and converting it would make the switch fail for no reason.
   */
  #tryWhenRestored(): Effect.Effect<Trial> {
    return Effect.suspend(() => {
      const { lastApplied, snapshot } = this.#parts.state()
      return lastApplied < snapshot.last.index ? Effect.delay(this.#tryWhenRestored(), retryMs) : this.#tryIfRoom()
    })
  }

  #convert(asked: Asked): Effect.Effect<void> {
    const conversion = this.#conversionOf(asked)
    const trial = Effect.provideService(this.#tryWhenRestored(), IsRehearsal, asked.question.step === "Rehearse")
    const noted = conversion === undefined ? trial : this.#parts.record?.during(conversion, trial) ?? trial
    // Delay the conversion, which blocks the process, so that a leader first sends its requests to
    // the other members.
    return Effect.map(Effect.delay(noted, 1), (result) => {
      asked.result = result._tag === "Failed"
        ? { _tag: "Failed", problem: result.problem.slice(0, problemLengthMax) }
        : result
      this.#parts.offer(ticked)
    })
  }
}
