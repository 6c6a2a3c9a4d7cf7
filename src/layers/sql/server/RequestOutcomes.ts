/** Ends each request of a leader once: with an entry, a reply without one, or a refusal. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { NodeAccess } from "../../../services/machine/EarlyWork.ts"
import { NotLeader, type Overloaded } from "../../../services/RaftErrors.ts"
import type { CommandChain } from "./CommandChain.ts"
import type { SizeLimit } from "./SizeLimit.ts"
import type { Request, WriteQueue } from "./WriteQueue.ts"

interface Parts {
  readonly node: Pick<NodeAccess, "confirm">
  readonly usage: Pick<SizeLimit, "count">
  readonly fork: (work: Effect.Effect<unknown>) => unknown
}

export class RequestOutcomes {
  readonly #parts: Parts
  readonly #turns: WriteQueue
  /** The requests that have neither an entry nor an answer. */
  readonly open = new Set<Request>()

  constructor(given: Parts, turns: WriteQueue) {
    this.#parts = given
    this.#turns = turns
  }

  answer(request: Request, reply: Uint8Array): void {
    if (this.open.delete(request)) request.answer(Exit.succeed(reply))
  }

  refuse(requests: Iterable<Request>, error: NotLeader | Overloaded): void {
    for (const request of requests) if (this.open.delete(request)) request.answer(Exit.fail(error))
  }

  /** Appends the last part of a transaction, whose result is the answer. */
  append(chain: CommandChain, request: Request, part: Uint8Array, store?: Uint8Array): void {
    if (this.open.delete(request)) chain.end(request.append, part, store, request.old !== undefined)
  }

  /**
   * Answers without the log, once the reply is known to show only committed rows. Unless
   * `isCurrent`, a quorum must also confirm the leader. After a break, the request runs again.
   */
  answerAfterCommit(
    chain: CommandChain,
    request: Request,
    reply: Uint8Array,
    isCurrent: boolean,
    onEnd?: () => void
  ): void {
    const { fork, node, usage } = this.#parts
    let missing = isCurrent ? 1 : 2
    let isOver = false
    const end = (how: () => void): void => {
      if (isOver) return
      isOver = true
      onEnd?.()
      how()
    }
    const passed = (): void => {
      if (--missing === 0) end(() => this.answer(request, usage.count(reply, "reads")))
    }
    chain.afterCommit((isCommitted) => isCommitted ? passed() : end(() => this.#turns.putBack([request])))
    if (isCurrent) return
    const deposed = (): void => end(() => this.refuse([request], new NotLeader({})))
    fork(Effect.match(node.confirm, { onSuccess: passed, onFailure: deposed }))
  }
}
