/**
 * The work of a database's leader in one term. It lets the writer run each request once, and
 * appends the changed pages to the log. No reply leaves before the log has what it has seen.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { NodeAccess } from "../../../services/machine/EarlyWork.ts"
import * as Reply from "../../../services/machine/Reply.ts"
import { NotLeader, Overloaded } from "../../../services/RaftErrors.ts"
import { diskFull } from "../engine/SpaceLimit.ts"
import type { Answer, Task } from "../engine/Writer.ts"
import { briefCallMsMax, failuresMax, migrationMsMax } from "../model/Limits.ts"
import { encodeWork, failed, replies, timeLimit, type Version } from "../model/Messages.ts"
import { emptyPart, parts } from "../pages/ChangedPages.ts"
import { CommandChain } from "./CommandChain.ts"
import { Files } from "./Files.ts"
import { type Facts, phaseOf } from "./LeaderPhase.ts"
import type { MigrationGate } from "./MigrationGate.ts"
import { convert } from "./PageConversion.ts"
import { again } from "./PageReplica.ts"
import type { Replica } from "./Replica.ts"
import { RequestOutcomes } from "./RequestOutcomes.ts"
import type { SizeLimit } from "./SizeLimit.ts"
import { type HostError, inProcess, inThread, type MakeHost } from "./SqliteProcess.ts"
import { precheck } from "./StoreParts.ts"
import { type Batch, hasOnlyNewStatements, type Request, WriteQueue } from "./WriteQueue.ts"
import { WriterFiles } from "./WriterFiles.ts"
import { WriterRoom } from "./WriterRoom.ts"

export interface Parts {
  readonly path: string
  readonly isInThread: boolean
  readonly isRecorded: boolean
  readonly statementMsMax: number
  readonly gate: MigrationGate | undefined
  readonly replica: Replica
  readonly usage: SizeLimit
  readonly node: NodeAccess
  readonly handOver: Effect.Effect<void>
  readonly now: () => number
  readonly newVersion: () => Version
  /** Runs work until the end of the term. */
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
}

/** A leader whose file is not usable tries this often to hand over, in milliseconds. */
const handOverMs = 2000

/** The pause after a transaction of the leader has failed. */
const retryMs = 100
/** The pause after repeated errors. */
const troubleMs = 10_000

export const lacksRoom = (problem: string): boolean => /disk is full|ENOSPC|EDQUOT/.test(problem)

type Committed = Extract<Answer, { readonly _tag: "Committed" }>

const withoutPages = (reply: Uint8Array): Uint8Array => parts.encode({ ...emptyPart, end: { reply } })

/** Changes nothing, and fails only in a writer that can run no statement at all. */
const probe: Task = {
  work: encodeWork({ statements: [{ sql: "select 1", values: [] }], timeMs: 0, seed: new Uint8Array(16) }),
  isRehearsal: true
}

export class DatabaseLeader {
  readonly #parts: Parts
  readonly #files: Files
  readonly #makeHost: MakeHost
  readonly #writer: WriterFiles
  readonly #turns: WriteQueue
  readonly #endings: RequestOutcomes
  readonly room: WriterRoom
  #chain: CommandChain | undefined
  #resigning: Fiber.Fiber<unknown> | undefined
  #isSeeded: boolean
  /** True while requests would wait in vain. */
  #isTroubled = false
  /** The number of steps in a row that have failed. */
  #failures = 0
  /** The error that keeps the writer from opening. */
  problem: string | undefined

  constructor(given: Parts) {
    const { isInThread, now, path } = this.#parts = given
    this.#files = new Files(path, isInThread, Effect.orDie)
    this.#makeHost = isInThread ? inThread : inProcess
    this.#writer = new WriterFiles(this.#files, this.#makeHost, given.replica.additions, now)
    this.#turns = new WriteQueue(now)
    this.#endings = new RequestOutcomes(given, this.#turns)
    this.room = new WriterRoom(given, this.#writer, this.#turns)
    this.#isSeeded = isInThread
  }

  add(request: Request): void {
    const { fork, node } = this.#parts
    this.#endings.open.add(request)
    if (this.#isTroubled) return this.#endings.refuse([request], new Overloaded())
    // A request without work ends its transaction.
    if (request.run.work.length === 0) {
      if (this.#turns.continues(request)) this.#turns.release()
      return this.#endings.answer(request, again)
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
  readonly #newChain: Effect.Effect<CommandChain> = Effect.gen({ self: this }, function*() {
    const { newVersion, node, replica } = this.#parts
    yield* this.#chain?.settled.await ?? Effect.void
    this.#chain?.break()
    this.#writer.abandon()
    return this.#chain = new CommandChain(node, replica.pages.ledger.version, newVersion, () => this.#turns.release())
  })

  readonly #open = Effect.gen({ self: this }, function*() {
    const { isInThread, isRecorded, replica: { hasPacking, pages }, usage: { bytesMax } } = this.#parts
    const chain = yield* this.#newChain
    const { copy, ledger: { freePages, size, stamp } } = pages
    if (copy === undefined) return chain.break()
    const isSeeded = this.#isSeeded
    const isPacked = hasPacking.isOpen()
    const options = { size, freePages, stamp, bytesMax, isRecorded, isPacked, isSeeded, isTimed: !isInThread }
    // The deadlines of clients stand still while their requests wait here.
    const impatience = this.#parts.fork(Effect.delay(Effect.sync(() => this.#refuseAll()), handOverMs))
    const opened = Effect.map(this.#writer.open(copy, options, this.#parts.replica.shortenWal), (difference) => {
      // A late command of an earlier chain changes the files too.
      if (difference !== undefined && !chain.isBroken) pages.rebuild(difference)
    })
    // The check comes last, so that no checkpoint gives the writer unchecked pages.
    const checked = Effect.tap(Effect.exit(opened), pages.checks.beforeWriting(this.#parts.node.term()))
    yield* Effect.ensuring(
      Effect.flatten(checked),
      Effect.sync(() => {
        impatience.interruptUnsafe()
        pages.rebuildIfDeleted()
      })
    )
    if (isSeeded !== this.#isSeeded || isPacked !== hasPacking.isOpen()) this.#writer.wear()
    if (this.#failures > 0 && !chain.isBroken) yield* this.#writer.run([probe], briefCallMsMax)
    this.#failures = 0
    this.problem = undefined
  })

  /**
   * A request that could have committed gets an entry all the same. Its session then decides
   * between its copies. Another leader may have received one.
   */
  #endUnchanged(chain: CommandChain, request: Request, reply: Uint8Array, isCurrent: boolean): void {
    const canCommit = request.run.holdMs === undefined && request.old !== "Rehearsal"
    if (canCommit) this.#endings.append(chain, request, withoutPages(reply))
    else this.#endings.answerAfterCommit(chain, request, reply, isCurrent)
  }

  /** A statement that has missed a table runs once more after the migrations. */
  #endAtGate(chain: CommandChain, request: Request, gate: MigrationGate, reply: Uint8Array, isCurrent: boolean): void {
    if (request.hasAwaitedMigrations === true) return this.#endUnchanged(chain, request, gate.explain(reply), isCurrent)
    request.hasAwaitedMigrations = true
    this.#parts.fork(Effect.map(gate.settled, () => this.#turns.add(request)))
  }

  /** Sends the parts of a large transaction. Returns the last one. */
  readonly #sendParts = Effect.fnUntraced(
    function*(this: DatabaseLeader, chain: CommandChain, request: Request, first: Committed) {
      let next: Omit<Committed, "_tag"> = first
      while (next.hasMore && !chain.isBroken) {
        // A failure of the writer must not interrupt `send`, because that would break the chain.
        const [, read] = yield* Effect.all([chain.send(next.part), Effect.exit(this.#writer.next)], { concurrency: 2 })
        next = yield* read
      }
      if (chain.isBroken && ++request.failures >= failuresMax) this.#endings.refuse([request], new Overloaded())
      return { ...first, ...next }
    }
  )

  #toTask(request: Request, isContinued: boolean): Task {
    const { old, run: { holdMs, isGroup, skip = 0, work }, store } = request
    const { newVersion, replica } = this.#parts
    // Clients that have given up would otherwise hold one turn each, while further ones give up.
    const isHeld = (holdMs ?? 0) > 0 && request.isAwaited()
    return {
      work,
      ...(isGroup && { groupMs: Math.ceil(this.#parts.statementMsMax / 2) }),
      ...(isContinued && { skip }),
      ...(holdMs !== undefined && { open: { turn: newVersion(), revision: replica.revision, isHeld } }),
      ...(old === "Rehearsal" && { isRehearsal: true }),
      ...(store !== undefined && { hasStorePart: true })
    }
  }

  /** Only the transaction of the writer's last answer is still open. */
  #conclude(chain: CommandChain, request: Request, { open, skip }: Task, answer: Answer, isLast: boolean): void {
    const { gate, replica } = this.#parts
    const { old, run: { holdMs = 0, isLong, revision = Infinity }, store } = request
    if (answer._tag === "Committed") return this.#endings.append(chain, request, answer.part, store)
    if (answer._tag === "Unchanged" && answer.lacksRoom === true && this.room.retries(request)) return
    const { reply } = answer
    // A deposed leader has old rows, unless the transaction has read a revision that it has too.
    const isCurrent = skip !== undefined || old === "Rehearsal" || revision <= replica.revision
    if (isLong !== true && gate?.concerns(reply) === true) {
      return this.#endAtGate(chain, request, gate, reply, isCurrent)
    }
    if (answer._tag === "Unchanged") return this.#endUnchanged(chain, request, reply, isCurrent)
    const isOpen = answer._tag === "Open" && open !== undefined && isLast
    const beginWait = isOpen ? this.#turns.open(open.turn, answer.isHeld, holdMs) : undefined
    this.#endings.answerAfterCommit(chain, request, reply, isCurrent, beginWait)
  }

  /** Decides about the request that was running when the writer failed. The others run again. */
  readonly #blame = Effect.fnUntraced(
    function*(this: DatabaseLeader, request: Request, error: HostError, limitMs: number) {
      const { isDamaged = false, isTimeout = false, message } = error
      // The client then sends each write alone, which shows the one to blame.
      if (request.run.isGroup === true) request.reply = again
      else if (isTimeout) request.reply = timeLimit(limitMs)
      else if (isDamaged && !(yield* this.#parts.replica.pages.checks.suspect)) {
        request.reply = failed("Statement", message)
      } else if (++request.failures < failuresMax) return
      else if (lacksRoom(message)) request.reply = failed("Full", diskFull)
      else request.reply = failed("Limit", `SQLite has failed ${failuresMax} times on the leader: ${message}`)
    }
  )

  /** Lets the writer run the first requests. Puts the others back. */
  readonly #runAll = Effect.fnUntraced(function*(this: DatabaseLeader, chain: CommandChain, batch: Batch) {
    const { isContinued, requests } = batch
    const all = requests.map((request, i) => this.#toTask(request, i === 0 && isContinued))
    const limitMs = requests[0]?.run.isLong === true ? migrationMsMax : this.#parts.statementMsMax
    let ended = 0
    const running = Effect.gen({ self: this }, function*() {
      const answers = yield* this.#writer.run(this.room.withBudget(all), limitMs)
      for (const [i, answer] of answers.entries()) {
        const request = requests[i] as Request
        const isLarge = answer._tag === "Committed" && answer.hasMore
        const last = isLarge ? yield* this.#sendParts(chain, request, answer) : answer
        if (chain.isBroken) return
        ended++
        this.#conclude(chain, request, all[i] as Task, last, ended === answers.length)
      }
    })
    const failing = (error: HostError): Effect.Effect<void> => {
      const request = requests[ended || this.#writer.position] ?? requests[0] as Request
      return Effect.andThen(this.#writer.stop, chain.isBroken ? Effect.void : this.#blame(request, error, limitMs))
    }
    const refusing = (defect: unknown): Effect.Effect<never> => {
      this.#endings.refuse(requests.slice(ended), new Overloaded())
      return Effect.die(defect)
    }
    yield* running.pipe(Effect.catch(failing), Effect.catchDefect(refusing))
    this.#turns.putBack(requests.slice(ended).filter((request) => this.#endings.open.has(request)))
  })

  #runNext(chain: CommandChain, first: Request): Effect.Effect<void> {
    const batch = this.#turns.take()
    const reply = first.reply ?? (hasOnlyNewStatements(first) && !batch.isContinued ? again : undefined)
    if (reply === undefined) return this.#runAll(chain, batch)
    this.#turns.putBack(batch.requests.slice(1))
    // The next step then probes the writer, because the request may not be to blame.
    if (first.failures >= failuresMax) this.#failures++
    return Effect.sync(() => this.#endUnchanged(chain, first, reply, true))
  }

  /** Tries once in this term to hand over. */
  readonly resign: Effect.Effect<unknown> = Effect.suspend(() =>
    Fiber.await(this.#resigning ??= this.#parts.fork(this.#parts.handOver))
  )

  #refuseAll(): void {
    this.#isTroubled = true
    this.#endings.refuse(this.#turns.takeAll(), new Overloaded())
  }

  /** Lets another server lead, or refuses requests unless `repaired` ends soon. */
  readonly #giveWay = Effect.fnUntraced(function*(this: DatabaseLeader, repaired: Effect.Effect<void>) {
    yield* this.#parts.handOver
    if ((yield* Effect.timeoutOption(repaired, handOverMs))._tag === "None") this.#refuseAll()
  })

  /** Sends a transaction of the leader itself. */
  #sendOwn<E>(send: (chain: CommandChain) => Effect.Effect<void, E>): Effect.Effect<void, E> {
    return Effect.flatMap(
      this.#newChain,
      (chain) => Effect.andThen(send(chain), () => chain.isBroken ? Effect.sleep(retryMs) : Effect.void)
    )
  }

  #facts(): Facts {
    const { pages: { ledger }, present, statements } = this.#parts.replica
    return {
      hasFile: present.isOpen(),
      needsConversion: statements !== undefined || !ledger.isShared,
      hasStagedPages: ledger.staged !== undefined,
      hasChain: this.#chain?.isBroken === false,
      writer: this.#writer.state,
      hasOpenTransaction: this.#turns.hasOpenTransaction,
      hasFailed: this.#failures > 0
    }
  }

  #awaitFile(): Effect.Effect<void> {
    const { pages, present } = this.#parts.replica
    const waited = Effect.timeoutOption(present.await, pages.problem === undefined ? handOverMs : 0)
    return Effect.andThen(waited, () => present.isOpen() ? Effect.void : this.#giveWay(present.await))
  }

  /** Opens the writer only when a request needs it. */
  #serve(first: Request | undefined): Effect.Effect<void, unknown> {
    if (first === undefined) return Effect.void
    const chain = this.#chain
    const { state } = this.#writer
    const isUsable = state === "Fresh" || (state === "Worn" && this.#turns.continues(first))
    return chain?.isBroken === false && isUsable ? this.#runNext(chain, first) : this.#open
  }

  #step(): Effect.Effect<void, unknown> {
    const facts = this.#facts()
    if (facts.hasFile && !facts.hasFailed) this.#isTroubled = false
    switch (phaseOf(facts)) {
      case "ReleasingFile":
        return this.#writer.stop
      case "AwaitingFile":
        return this.#awaitFile()
      case "Converting":
        return this.#sendOwn((chain) => convert(this.#files, this.#makeHost, chain))
      case "DiscardingStaged":
        return this.#sendOwn((chain) => chain.send(withoutPages(again)))
      case "Reopening":
        return this.#open
      case "ClosingWriter":
        return this.room.closing(Effect.andThen(this.#newChain, this.#writer.close))
      case "Serving":
        return Effect.flatMap(this.#turns.next, (first) => this.#serve(first))
    }
  }

  /** Handles an error that no request has caused, such as a full disk. */
  readonly #recover = Effect.fnUntraced(function*(this: DatabaseLeader, cause: Cause.Cause<unknown>) {
    const { path, replica } = this.#parts
    const { isDamaged, message: problem } = Object(Cause.squash(cause))
    this.#chain?.break()
    yield* this.#writer.stop
    if ((isDamaged === true && (yield* replica.pages.checks.suspect)) || ++this.#failures < failuresMax) return
    this.problem = problem
    const line = Effect.logError(
      "cannot run the writes of a database, and tries again: check the free space, the disk and the memory"
    )
    yield* Effect.annotateLogs(line, { path, problem })
    yield* this.#giveWay(Effect.never)
    yield* Effect.sleep(troubleMs)
  })

  /** Clients of level 3 expect the time and the random numbers of their rehearsal again. */
  useSeeds(): void {
    if (!this.#isSeeded) this.#writer.wear()
    this.#isSeeded = true
  }

  /** Calls `onEnd` before it refuses the requests that are left. */
  run(onEnd: () => void): Effect.Effect<never> {
    const { fork, node, replica } = this.#parts
    if (!replica.hasPacking.isOpen()) fork(Effect.map(replica.hasPacking.await, () => this.#writer.wear()))
    replica.pages.observer = {
      onApplied: (version) => this.#chain?.onApplied(version),
      onLoss: () => {
        this.#chain?.break()
        this.#turns.wake()
      }
    }
    const step = Effect.catchCause(Effect.suspend(() => this.#step()), (cause) => this.#recover(cause))
    const end = Effect.suspend(() => {
      onEnd()
      replica.pages.observer = undefined
      this.#endings.refuse([...this.#endings.open], new NotLeader({}))
      return this.#writer.stop
    })
    return replica.hasPages.await.pipe(
      Effect.andThen(replica.open),
      Effect.andThen(Effect.sync(() => replica.pages.checks.onLeading(node.term()))),
      Effect.andThen(Effect.forever(step, { disableYield: true })),
      Effect.ensuring(end)
    )
  }
}
