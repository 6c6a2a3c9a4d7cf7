/**
 * The work of a database's leader in one term. It lets the writer run each request once, and
 * appends the changed pages to the log. No reply leaves before the log has what it has seen.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { readFileSync } from "node:fs"
import type { NodeAccess } from "../../../services/machine/EarlyWork.ts"
import * as Reply from "../../../services/machine/Reply.ts"
import { NotLeader, Overloaded } from "../../../services/RaftErrors.ts"
import { type Answer, answers, diskFull, type Task, tasks } from "../engine/Writer.ts"
import { migrationMsMax } from "../model/Limits.ts"
import { failed, orUndefined, replies, timeLimit, type Version } from "../model/Messages.ts"
import { emptyPart, parts } from "../pages/Parts.ts"
import { Chain } from "./Chain.ts"
import { convert } from "./Conversion.ts"
import { Files } from "./Files.ts"
import { type Host, type HostError, inProcess, inThread } from "./Host.ts"
import type { MigrationGate } from "./MigrationGate.ts"
import { again } from "./PageReplica.ts"
import type { Replica } from "./Replica.ts"
import { precheck } from "./StoreParts.ts"
import { type Request, Turns } from "./Turns.ts"
import type { Usage } from "./Usage.ts"

export interface Parts {
  readonly path: string
  readonly isInThread: boolean
  readonly isRecorded: boolean
  readonly statementMsMax: number
  readonly gate: MigrationGate | undefined
  readonly replica: Replica
  readonly usage: Usage
  readonly node: NodeAccess
  readonly now: () => number
  readonly newVersion: () => Version
  /** Runs work until the end of the term. */
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
}

/** A request fails if the writer has failed so often while it ran. */
const failuresMax = 3

/** A leader whose file is not usable tries this often to hand over, in milliseconds. */
const handOverMs = 2000

const withoutPages = (reply: Uint8Array): Uint8Array => parts.encode({ ...emptyPart, end: { reply } })

const isAlone = ({ reply, run }: Request): boolean => reply !== undefined || run.isLong === true

export class Lead {
  readonly #parts: Parts
  readonly #files: Files
  readonly #writer: Host<"Writers">
  /** The name under which the writer opens the file. */
  readonly #name: string
  readonly #turns: Turns
  /** The requests that have neither an entry nor an answer. */
  readonly #unanswered = new Set<Request>()
  #chain: Chain | undefined
  /** False if the writer needs a new WAL before the next transaction. */
  #isFresh = false
  #isSeeded: boolean
  /** True while requests would wait in vain. */
  #isTroubled = false

  constructor(given: Parts) {
    const { isInThread, now, path } = this.#parts = given
    this.#files = new Files(path, isInThread, Effect.orDie)
    this.#name = `${path}-writer`
    this.#writer = (isInThread ? inThread : inProcess)(() => ({ role: "Writers", options: { path } }))
    this.#turns = new Turns(now)
    this.#isSeeded = isInThread
  }

  #answer(request: Request, reply: Uint8Array): void {
    if (this.#unanswered.delete(request)) request.answer(Exit.succeed(reply))
  }

  #refuse(requests: Iterable<Request>, error: NotLeader | Overloaded): void {
    for (const request of requests) if (this.#unanswered.delete(request)) request.answer(Exit.fail(error))
  }

  add(request: Request): void {
    const { fork, node } = this.#parts
    this.#unanswered.add(request)
    if (this.#isTroubled) return this.#refuse([request], new Overloaded())
    // A request without work ends its transaction.
    if (request.run.work.length === 0) {
      if (this.#turns.continues(request)) this.#turns.release()
      return this.#answer(request, again)
    }
    if (request.store === undefined) return this.#turns.add(request)
    // A refusal by the store would cost the writer its WAL, and the later requests a second run.
    const ask = (query: Uint8Array) => Effect.orElseSucceed(node.askStore(query), () => Reply.unreadable)
    fork(Effect.map(precheck(ask, request.store), (reply) => {
      if (reply !== undefined) request.reply = replies.encode({ _tag: "StoreRefused", reply })
      this.#turns.add(request)
    }))
  }

  /** Waits for the commands on their way, and begins a chain at the applied state. */
  readonly #newChain: Effect.Effect<Chain> = Effect.gen({ self: this }, function*() {
    const { newVersion, node, replica } = this.#parts
    yield* this.#chain?.settled.await ?? Effect.void
    this.#chain?.break()
    this.#isFresh = false
    this.#turns.release()
    return this.#chain = new Chain(node, replica.pages.ledger.version, newVersion)
  })

  /** Gives the writer the applied state: the main file, and a copy of this server's WAL. */
  readonly #open = Effect.gen({ self: this }, function*() {
    const { isInThread, isRecorded, replica: { pages }, usage: { bytesMax } } = this.#parts
    const chain = yield* this.#newChain
    const { copy, ledger: { freePages, size } } = pages
    if (copy === undefined) return chain.break()
    const ends = ["", "-wal"]
    yield* Effect.andThen(this.#writer.call("close", []), this.#files.unlink(this.#name, ends))
    yield* Effect.acquireUseRelease(
      copy.hold,
      () => copy.file.flush() ? this.#files.fork(this.#name, copy.file.walBytes) : Effect.die(new Error(copy.file.problem)),
      Effect.sync
    )
    const options = { path: this.#name, size, freePages, bytesMax, isRecorded, isSeeded: this.#isSeeded, isTimed: !isInThread }
    yield* this.#writer.call("open", [options])
    // Another program that opened these names would copy uncommitted pages into the main file.
    yield* Effect.ignoreCause(this.#files.unlink(this.#name, ends))
    this.#isFresh = true
  })

  /** Answers without the log, once the reply is known to show only committed and current rows. */
  #answerAfterCommit(chain: Chain, request: Request, reply: Uint8Array, isCurrent: boolean, onReply?: () => void): void {
    const { fork, node, usage } = this.#parts
    let missing = isCurrent ? 1 : 2
    const release = (isValid: boolean): void => {
      if (!isValid && missing > 0) this.#turns.putBack([request])
      missing = isValid ? missing - 1 : -1
      if (missing !== 0) return
      onReply?.()
      this.#answer(request, usage.count(reply, "reads"))
    }
    chain.afterCommit(release)
    if (isCurrent) return
    fork(Effect.match(node.confirm, {
      onSuccess: () => release(true),
      onFailure: () => {
        onReply?.()
        this.#refuse([request], new NotLeader({}))
      }
    }))
  }

  /** The log gets the failure of a commit too, so that a late copy of the request can't succeed. */
  #endUnchanged(chain: Chain, request: Request, given: Uint8Array, isCurrent: boolean): void {
    const { fork, gate } = this.#parts
    const isConcerned = gate !== undefined && request.run.isLong !== true && gate.concerns(given)
    if (isConcerned && request.hasAwaitedMigrations !== true && request.run.skip !== undefined) {
      request.hasAwaitedMigrations = true
      return void fork(Effect.map(gate.settled, () => this.#turns.add(request)))
    }
    const reply = isConcerned ? gate.explain(given) : given
    if (request.run.holdMs !== undefined || request.old === "Rehearsal") {
      this.#answerAfterCommit(chain, request, reply, isCurrent)
    } else if (this.#unanswered.delete(request)) {
      chain.end(request.append, withoutPages(reply), undefined, request.old !== undefined)
    }
  }

  /** Sends the parts of a large transaction. Returns the last one. */
  readonly #sendParts = Effect.fnUntraced(function*(this: Lead, chain: Chain, first: Uint8Array) {
    let next = { part: first, hasMore: true }
    while (next.hasMore && !chain.isBroken) {
      next = (yield* Effect.all([chain.send(next.part), this.#writer.call("next", [])], { concurrency: 2 }))[1]
    }
    return next.part
  })

  #toTask(request: Request, isContinued: boolean): Task {
    const { old, run: { holdMs, skip = 0, work }, store } = request
    const { newVersion, replica } = this.#parts
    return {
      work,
      ...(isContinued && { skip }),
      ...(holdMs !== undefined && { open: { turn: newVersion(), revision: replica.revision, isHeld: holdMs > 0 } }),
      ...(old === "Rehearsal" && { isRehearsal: true }),
      ...(store !== undefined && { hasStorePart: true })
    }
  }

  #conclude(chain: Chain, request: Request, { open, skip }: Task, answer: Answer, isLast: boolean): void {
    const { old, run: { holdMs = 0, revision = Infinity }, store } = request
    // A deposed leader has old rows, unless the transaction has read a revision that it has too.
    const isCurrent = skip !== undefined || old === "Rehearsal" || revision <= this.#parts.replica.revision
    if (answer._tag === "Unchanged") return this.#endUnchanged(chain, request, answer.reply, isCurrent)
    if (answer._tag === "Committed") {
      this.#unanswered.delete(request)
      return chain.end(request.append, answer.part, store, old !== undefined)
    }
    const isOpen = answer._tag === "Open" && open !== undefined && isLast
    this.#answerAfterCommit(chain, request, answer.reply, isCurrent, isOpen ? this.#turns.open(open.turn, answer.isHeld, holdMs) : undefined)
  }

  /** Decides about the request that was running when the writer failed. The others run again. */
  readonly #blame = Effect.fnUntraced(function*(this: Lead, request: Request, error: HostError, limitMs: number) {
    const { isDamaged = false, isTimeout = false, message } = error
    if (isTimeout) request.reply = timeLimit(limitMs)
    else if (isDamaged && !(yield* this.#parts.replica.pages.suspect)) request.reply = failed("Statement", message)
    else if (++request.failures < failuresMax) return
    else if (/disk is full|ENOSPC|EDQUOT/.test(message)) request.reply = failed("Full", diskFull)
    else request.reply = failed("Limit", `SQLite has failed ${failuresMax} times on the leader: ${message}`)
  })

  readonly #runNext = Effect.fnUntraced(function*(this: Lead, chain: Chain, first: Request) {
    const isContinued = this.#turns.continues(first)
    const requests = this.#turns.take(isAlone).filter((request) => {
      const isLost = request.run.skip === undefined && request.reply === undefined && !(request === first && isContinued)
      if (isLost) this.#answer(request, again)
      return !isLost
    })
    if (first.reply !== undefined) return this.#endUnchanged(chain, first, first.reply, true)
    if (requests.length === 0) return
    const all = requests.map((request) => this.#toTask(request, request === first && isContinued))
    const limitMs = first.run.isLong === true ? migrationMsMax : this.#parts.statementMsMax
    let count = 0
    yield* Effect.gen({ self: this }, function*() {
      const ran = answers.decode(yield* this.#writer.call("run", [tasks.encode(all)], { limitMs }))
      this.#isFresh &&= !ran.isWorn
      for (const [i, answer] of ran.answers.entries()) {
        const part = answer._tag === "Committed" && answer.hasMore ? yield* this.#sendParts(chain, answer.part) : undefined
        if (chain.isBroken) return
        const last = part === undefined ? answer : { _tag: "Committed" as const, part, hasMore: false }
        this.#conclude(chain, requests[count++] as Request, all[i] as Task, last, count === ran.answers.length)
      }
    }).pipe(Effect.catch((error) => {
      const position = count || (orUndefined(() => new Uint32Array(new Uint8Array(readFileSync(`${this.#name}-task`)).buffer)[0]) ?? 0)
      const blamed = chain.isBroken ? Effect.void : this.#blame(requests[position] ?? first, error, limitMs)
      this.#isStopped = true
      return Effect.andThen(this.#writer.stop, blamed)
    }))
    this.#turns.putBack(requests.slice(count))
  })

  /** True if the process of the writer has ended. The commands on their way are still good. */
  #isStopped = false

  /** Lets another server lead, or refuses requests until this one can run them. */
  #giveWay(until: Effect.Effect<void>): Effect.Effect<unknown> {
    return Effect.gen({ self: this }, function*() {
      yield* this.#parts.node.handOver
      if ((yield* Effect.timeoutOption(until, handOverMs))._tag === "Some") return
      this.#isTroubled = true
      this.#refuse(this.#turns.takeAll(), new Overloaded())
    })
  }

  readonly #step: Effect.Effect<unknown, unknown> = Effect.gen({ self: this }, function*() {
    const { isInThread, replica } = this.#parts
    const { pages, present } = replica
    if (!present.isOpen()) {
      const isQuick = pages.problem === undefined && (yield* Effect.timeoutOption(present.await, handOverMs))._tag === "Some"
      return isQuick ? undefined : yield* this.#giveWay(present.await)
    }
    this.#isTroubled = false
    if (replica.statements !== undefined || !pages.ledger.isShared) {
      const chain = yield* this.#newChain
      yield* convert(this.#files, isInThread ? inThread : inProcess, chain)
      return yield* chain.isBroken ? Effect.sleep(100) : Effect.void
    }
    if (pages.ledger.staged !== undefined && this.#chain?.isBroken !== false) {
      // Frees the room of a transaction that will never end.
      const chain = yield* this.#newChain
      yield* chain.send(withoutPages(again))
      return yield* chain.isBroken ? Effect.sleep(100) : Effect.void
    }
    const first = yield* this.#turns.next
    if (first === undefined) return
    const chain = this.#chain
    const isUsable = chain?.isBroken === false && !this.#isStopped && (this.#isFresh || this.#turns.continues(first))
    if (isUsable) return yield* this.#runNext(chain, first)
    this.#isStopped = false
    yield* this.#open
  })

  /** Clients of level 3 expect the time and the random numbers of their rehearsal again. */
  useSeeds(): void {
    this.#isFresh &&= this.#isSeeded
    this.#isSeeded = true
  }

  /** Calls `onEnd` before it refuses the requests that are left. */
  readonly run = (onEnd: () => void): Effect.Effect<never> => Effect.suspend(() => {
    const { path, replica } = this.#parts
    replica.pages.observer = {
      onApplied: (version) => this.#chain?.onApplied(version),
      onLoss: () => {
        this.#chain?.break()
        this.#turns.release()
      }
    }
    const step = Effect.catchCause(this.#step, (cause) => {
      const error = Object(Cause.squash(cause))
      this.#chain?.break()
      const line = Effect.annotateLogs(Effect.logError("cannot run the writes of a database, and tries again"), { path, problem: error.message })
      const next = error.isDamaged === true ? replica.pages.suspect : Effect.succeed(false)
      return Effect.flatMap(Effect.andThen(this.#writer.stop, next), (isRebuilt) =>
        isRebuilt || ++this.#openFailures % failuresMax !== 0 ? Effect.void : Effect.andThen(line, Effect.andThen(this.#giveWay(Effect.never), Effect.sleep(5 * handOverMs))))
    })
    const end = Effect.suspend(() => {
      onEnd()
      replica.pages.observer = undefined
      this.#refuse([...this.#unanswered], new NotLeader({}))
      return Effect.andThen(this.#writer.stop, Effect.ignoreCause(this.#files.unlink(this.#name, ["", "-wal", "-task"])))
    })
    return replica.hasPages.await.pipe(Effect.andThen(replica.open), Effect.andThen(Effect.forever(step, { disableYield: true })), Effect.ensuring(end))
  })

  #openFailures = 0
}
