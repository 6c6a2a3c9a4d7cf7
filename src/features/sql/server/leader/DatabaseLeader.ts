/**
 * The work of a database's leader in one term. The *writer*, a SQLite process, runs each request
 * once, and the leader appends the changed pages to the log. `LeaderStep.ts` decides which work
 * comes next.
 *
 * The writer runs ahead of the log, so each appended command builds on the one before
 * (`CommandChain`). If one takes no effect, the chain is *broken*, and the writer must be reopened.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import { messageOf, propertiesOf } from "../../../../support/Properties.ts"
import { diskFull } from "../../engine/SpaceLimit.ts"
import type { Answer, Task } from "../../engine/Writer.ts"
import { briefCallMsMax, failuresMax, firstLockHoldMs, lockHoldMs, migrationMsMax } from "../../model/Limits.ts"
import { encodeWork, failed, replies, timeLimit, type Version } from "../../model/Messages.ts"
import { emptyPart, parts } from "../../pages/ChangedPages.ts"
import { Files } from "../Files.ts"
import type { MigrationGate } from "../migrations/MigrationGate.ts"
import { loadLegacy, type Replica } from "../Replica.ts"
import { again } from "../replica/PageReplica.ts"
import { precheck } from "../replica/StoreParts.ts"
import type { SizeLimit } from "../SizeLimit.ts"
import { type HostError, inProcess, inThread, type MakeHost } from "../SqliteProcess.ts"
import { CommandChain, partsTogether } from "./CommandChain.ts"
import { CommitBatching, hasSuccessor } from "./CommitBatching.ts"
import { LeaderEvents } from "./LeaderEvents.ts"
import { type Batch, type FileFacts, isLocked, type Work } from "./LeaderState.ts"
import { hasOnlyNewStatements, type Request } from "./WriteQueue.ts"
import { WriterFiles } from "./WriterFiles.ts"
import { WriterRoom } from "./WriterRoom.ts"

export interface Parts {
  readonly path: string
  readonly isInThread: boolean
  readonly isRecorded: boolean
  readonly statementMsMax: number
  readonly transactionIdleMs: number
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

/** The interval at which a leader with an unusable file tries to transfer its leadership. */
const handOverMs = 2000

/** The pause after one of the leader's own transactions (`#sendOwn`) has failed. */
const retryMs = 100
/** The pause before the leader tries its writer again after repeated errors (`Troubled`). */
const troubleMs = 10_000

/**
 * A transfer of leadership waits at most this long for the last commit. Other writes go on
 * meanwhile, so there may never be a moment without a commit under way.
 */
const settleMs = 500

export const lacksRoom = (problem: string): boolean => /disk is full|ENOSPC|EDQUOT/.test(problem)

type Committed = Extract<Answer, { readonly _tag: "Committed" }>

const withoutPages = (reply: Uint8Array): Uint8Array => parts.encode({ ...emptyPart, end: { reply } })

/**
 * A task that tests the writer. It changes nothing, and fails only if the writer can't run any
 * statement.
 */
const probe: Task = {
  work: encodeWork({ statements: [{ sql: "select 1", values: [] }], timeMs: 0, seed: new Uint8Array(16) })
}

export class DatabaseLeader {
  readonly #parts: Parts
  readonly #files: Files
  readonly #makeHost: MakeHost
  readonly #writer: WriterFiles
  readonly #commits: CommitBatching
  readonly events: LeaderEvents
  readonly room: WriterRoom
  #chain: CommandChain | undefined
  #resigning: Fiber.Fiber<unknown> | undefined
  /** The error that keeps the writer from opening. */
  problem: string | undefined

  constructor(given: Parts) {
    const { isInThread, now, path } = this.#parts = given
    this.#files = new Files(path, isInThread, Effect.orDie)
    this.#makeHost = isInThread ? inThread : inProcess
    this.#writer = new WriterFiles(this.#files, this.#makeHost, given.replica.additions, now)
    this.#commits = new CommitBatching(now)
    this.events = new LeaderEvents(given)
    this.room = new WriterRoom(given, this.#writer, this.events)
  }

  add(request: Request): void {
    const { node } = this.#parts
    if (request.store === undefined) return void this.events.send({ _tag: "Arrived", request })
    // The request also has a command for the key-value store, so check that command's conditions
    // first. If the store refused the command later, the writer would have to discard its WAL, and
    // run the later requests again.
    const ask = (query: Uint8Array) => Effect.orElseSucceed(node.askStore(query), () => Reply.unreadable)
    const checked = Effect.map(precheck(ask, request.store), (reply) => {
      if (reply !== undefined) request.reply = replies.encode({ _tag: "StoreRefused", reply })
    })
    this.events.addAfter(checked, request)
  }

  /**
   * Prepares a transfer of leadership: grants the write lock to no further transaction. If one
   * holds the lock, returns an effect that waits for its end.
   */
  drain(): Effect.Effect<unknown> | undefined {
    this.events.send({ _tag: "TransferPlanned" })
    if (!isLocked(this.events.state)) return undefined
    const unlocked = this.events.until((state) => !isLocked(state))
    return Effect.andThen(unlocked, () => Effect.timeoutOption(this.#chain?.settled.await ?? Effect.void, settleMs))
  }

  resume(afterMs: number): void {
    this.#parts.fork(Effect.map(Effect.sleep(afterMs), () => this.events.send({ _tag: "TransferEnded" })))
  }

  /**
   * Waits until all appended commands have their results. Then starts a new `CommandChain`, whose
   * first command builds on the pages that this server has applied.
   */
  readonly #newChain: Effect.Effect<CommandChain> = Effect.gen({ self: this }, function*() {
    const { newVersion, node, replica } = this.#parts
    this.#commits.flush()
    yield* this.#chain?.settled.await ?? Effect.void
    this.#chain?.break()
    this.#writer.abandon()
    const { version } = replica.pages.ledger
    return this.#chain = new CommandChain(node, version, newVersion, (event) => this.events.send(event))
  })

  readonly #open = Effect.gen({ self: this }, function*() {
    const { isInThread, isRecorded, replica: { pages }, usage: { bytesMax } } = this.#parts
    const chain = yield* this.#newChain
    const { copy, ledger: { freePages, size, stamp } } = pages
    if (copy === undefined) return chain.break()
    const options = { size, freePages, stamp, bytesMax, isRecorded, isSeeded: isInThread, isTimed: !isInThread }
    // Refuse the waiting requests if the writer takes long to open. Their clients' deadlines don't
    // run while they wait here, so they could otherwise hang forever.
    const impatience = this.#parts.fork(Effect.delay(this.#refuseAll, handOverMs))
    const opened = Effect.map(this.#writer.open(copy, options, this.#parts.replica.shortenWal), (difference) => {
      // `difference` says how the writer's files differ from the expected state. That means damage
      // only if the `CommandChain` is not broken. If it is, a late command of an earlier chain may
      // have changed the files.
      if (difference !== undefined && !chain.isBroken) pages.rebuild(difference)
    })
    // Check the pages after the writer has opened. A checkpoint between an earlier check and the
    // opening could give the writer pages that weren't checked.
    const checked = Effect.tap(Effect.exit(opened), pages.checks.beforeWriting(this.#parts.node.term()))
    yield* Effect.ensuring(
      Effect.flatten(checked),
      Effect.sync(() => {
        impatience.interruptUnsafe()
        pages.rebuildIfDeleted()
      })
    )
    if (this.events.state.failures > 0 && !chain.isBroken) yield* this.#writer.run([probe], briefCallMsMax)
    this.events.send({ _tag: "Opened" })
    this.problem = undefined
  })

  /** Appends the last part of a transaction. The result of that command answers the client. */
  #append(chain: CommandChain, request: Request, part: Uint8Array, store?: Uint8Array): void {
    this.events.send({ _tag: "PassedOn" })
    const append = chain.end(request.append, part, store)
    this.#commits.add(append, hasSuccessor(this.events.state))
    // If the commit includes a command for the key-value store, append it at once. Should the store
    // refuse it, the transactions that the writer has run since are lost too, and holding the
    // commit back would let more of them run.
    if (store !== undefined) this.#commits.flush()
  }

  #retryAfter(wait: Effect.Effect<unknown>, request: Request): void {
    this.events.send({ _tag: "PassedOn" })
    this.events.addAfter(wait, request)
  }

  /**
   * Ends a request that has changed nothing. If the request asked for a commit, it still gets a log
   * entry, because another leader may have run a duplicate of it. The first entry in the log then
   * decides the result, through the client's session.
   */
  #endUnchanged(chain: CommandChain, request: Request, reply: Uint8Array, isCurrent: boolean): void {
    const canCommit = request.run.holdMs === undefined
    if (canCommit) this.#append(chain, request, withoutPages(reply))
    else this.events.send({ _tag: "Replied", reply: { request, bytes: reply, serial: chain.appended, isCurrent } })
  }

  /**
   * Handles a statement that failed for a missing table while this server's migrations are pending.
   * The statement runs once more after the migrations. A second failure goes to the client.
   */
  #endAtGate(chain: CommandChain, request: Request, gate: MigrationGate, reply: Uint8Array, isCurrent: boolean): void {
    if (request.hasAwaitedMigrations === true) return this.#endUnchanged(chain, request, gate.explain(reply), isCurrent)
    request.hasAwaitedMigrations = true
    this.#retryAfter(gate.settled, request)
  }

  /** Sends the parts of a large transaction. Returns the last one. */
  readonly #sendParts = Effect.fnUntraced(
    function*(this: DatabaseLeader, chain: CommandChain, request: Request, first: Committed) {
      let next: Omit<Committed, "_tag"> = first
      const waiting: Array<Uint8Array> = []
      const reading = Effect.gen({ self: this }, function*() {
        while (next.hasMore && waiting.length < partsTogether) {
          waiting.push(next.part)
          next = yield* this.#writer.next
        }
      })
      this.#commits.flush()
      yield* reading
      while (waiting.length > 0 && !chain.isBroken) {
        // A failure of the writer must not interrupt `send`, because that would break the chain.
        const [, read] = yield* Effect.all([chain.send(...waiting.splice(0)), Effect.exit(reading)], { concurrency: 2 })
        yield* read
      }
      if (chain.isBroken && ++request.failures >= failuresMax) this.events.send({ _tag: "GivenUp", count: 1 })
      return { ...first, ...next }
    }
  )

  #toTask(request: Request, isContinued: boolean): Task {
    const { run: { holdMs, isGroup, skip = 0, work }, store } = request
    const { newVersion, replica } = this.#parts
    // Grant no lock to a client that has stopped waiting. Otherwise each such client would block
    // the queue until its lock expires, and more clients would time out meanwhile.
    const isHeld = (holdMs ?? 0) > 0 && request.isAwaited()
    // Only these two values of `holdMs` keep the transaction open after a refused statement.
    const outlastsRefusal = holdMs === lockHoldMs || holdMs === firstLockHoldMs
    // If the request has only the end of its transaction, a failed commit may leave the transaction
    // open and needs no log entry. A duplicate of the request can't commit elsewhere, because it
    // lacks the earlier statements.
    const commits = request.run.staysOpen === true && hasOnlyNewStatements(request)
    return {
      work,
      ...(commits && { open: { turn: newVersion(), revision: replica.revision, isHeld: true, commits } }),
      ...(isGroup && { groupMs: Math.ceil(this.#parts.statementMsMax / 2) }),
      ...(isContinued && { skip }),
      ...(holdMs !== undefined &&
        { open: { turn: newVersion(), revision: replica.revision, isHeld, outlastsRefusal } }),
      ...(store !== undefined && { hasStorePart: true })
    }
  }

  /**
   * Acts on the writer's answer to a request: appends its pages, retries it, or replies. `isLast`
   * marks the last answer of a batch. Only that answer's transaction can still be open, because
   * each new transaction in the writer ends the one before.
   */
  #conclude(chain: CommandChain, request: Request, { open }: Task, answer: Answer, isLast: boolean): void {
    const { gate, replica } = this.#parts
    const { run: { isLong, revision = Infinity }, store } = request
    if (answer._tag === "Committed") return this.#append(chain, request, answer.part, store)
    const room = answer._tag === "Unchanged" && answer.lacksRoom === true ? this.room.beforeRetry(request) : undefined
    if (room !== undefined) return this.#retryAfter(room, request)
    const { reply } = answer
    // A deposed leader could show old rows, so it must confirm that it still leads. That is
    // needless if the transaction has already read a revision that this server has too.
    const isCurrent = revision <= replica.revision
    if (isLong !== true && gate?.concerns(reply) === true) {
      return this.#endAtGate(chain, request, gate, reply, isCurrent)
    }
    if (answer._tag === "Unchanged") return this.#endUnchanged(chain, request, reply, isCurrent)
    const isOpen = answer._tag === "Open" && open !== undefined && isLast
    const kept = isOpen ? { turn: open.turn, isHeld: answer.isHeld } : undefined
    const serial = chain.appended
    this.events.send({ _tag: "Replied", reply: { request, bytes: reply, serial, isCurrent, open: kept } })
    if (this.events.state.replies.length > 0) this.#commits.flush()
  }

  /**
   * Handles the request that was running when the writer failed: sets its error reply, or leaves it
   * to be tried again. The other requests of the batch run again.
   */
  readonly #blame = Effect.fnUntraced(
    function*(this: DatabaseLeader, request: Request, error: HostError, limitMs: number) {
      const { isDamaged = false, isTimeout = false, message } = error
      // For a group of writes, make the client send each write alone, so that only the one that
      // causes the failure gets an error.
      if (request.run.isGroup === true) request.reply = again
      else if (isTimeout) request.reply = timeLimit(limitMs)
      else if (isDamaged && !(yield* this.#parts.replica.pages.checks.suspect)) {
        request.reply = failed("Statement", message)
      } else if (++request.failures < failuresMax) return
      else if (lacksRoom(message)) request.reply = failed("Full", diskFull)
      else request.reply = failed("Limit", `SQLite has failed ${failuresMax} times on the leader: ${message}`)
    }
  )

  /** Runs a batch of requests in the writer, and acts on its answers. */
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
      this.events.send({ _tag: "GivenUp", count: Infinity })
      return Effect.die(defect)
    }
    yield* running.pipe(Effect.catch(failing), Effect.catchDefect(refusing))
  })

  #runNext(chain: CommandChain, batch: Batch): Effect.Effect<void> {
    const first = batch.requests[0] as Request
    const reply = first.reply ?? (hasOnlyNewStatements(first) && !batch.isContinued ? again : undefined)
    if (reply === undefined) return this.#runAll(chain, batch)
    this.#endUnchanged(chain, first, reply, true)
    return Effect.void
  }

  /** Tries to transfer the leadership to another server, at most once in this term. */
  readonly resign: Effect.Effect<unknown> = Effect.suspend(() =>
    Fiber.await(this.#resigning ??= this.#parts.fork(this.#parts.handOver))
  )

  readonly #refuseAll: Effect.Effect<unknown> = Effect.sync(() => this.events.send({ _tag: "Stalled" }))

  /**
   * Tries to transfer the leadership. If this server still leads afterwards, it refuses requests,
   * unless `repaired` completes within `handOverMs`.
   */
  readonly #giveWay = Effect.fnUntraced(function*(this: DatabaseLeader, repaired: Effect.Effect<void>) {
    yield* this.#parts.handOver
    if ((yield* Effect.timeoutOption(repaired, handOverMs))._tag === "None") yield* this.#refuseAll
  })

  /**
   * Appends a transaction that no client has asked for, such as the copy of the whole database that
   * all servers get when the log changes from statements to pages.
   */
  #sendOwn<E>(send: (chain: CommandChain) => Effect.Effect<void, E>): Effect.Effect<void, E> {
    return Effect.flatMap(
      this.#newChain,
      (chain) => Effect.andThen(send(chain), () => chain.isBroken ? Effect.sleep(retryMs) : Effect.void)
    )
  }

  #facts(): FileFacts {
    const { current, pages: { ledger }, present } = this.#parts.replica
    return {
      hasFile: present.isOpen(),
      needsConversion: !current.ledger.isShared,
      hasStagedPages: ledger.staged !== undefined,
      hasChain: this.#chain?.isBroken === false,
      writer: this.#writer.state
    }
  }

  #awaitFile(): Effect.Effect<void> {
    const { pages, present } = this.#parts.replica
    const waited = Effect.timeoutOption(present.await, pages.rebuildCause === undefined ? handOverMs : 0)
    return Effect.andThen(waited, () => {
      if (present.isOpen()) return Effect.void
      // If the file exists and is only being checked, refuse requests but keep the leadership. A
      // transfer would also delay the writes to the key-value store.
      return pages.copy === undefined ? this.#giveWay(present.await) : Effect.asVoid(this.#refuseAll)
    })
  }

  #perform(work: Work | undefined): Effect.Effect<void, unknown> {
    if (work === undefined) return Effect.void
    if (work._tag === "Wait") return this.events.wait(work.untilMs)
    if (work._tag === "Run") return this.#runNext(this.#chain as CommandChain, work)
    switch (work.upkeep) {
      case "ReleasingFile":
        return this.#writer.stop
      case "AwaitingFile":
        return this.#awaitFile()
      case "Converting":
        return Effect.flatMap(
          loadLegacy,
          ({ convert }) => this.#sendOwn((chain) => convert(this.#files, this.#makeHost, chain))
        )
      case "DiscardingStaged":
        return this.#sendOwn((chain) => chain.send(withoutPages(again)))
      case "Opening":
        return this.#open
      case "ClosingWriter":
        return Effect.andThen(this.#newChain, this.#writer.close)
      case "Troubled":
        return Effect.andThen(this.#giveWay(Effect.never), Effect.sleep(troubleMs))
    }
  }

  /** Handles an error that no request has caused, such as a full disk. */
  readonly #recover = Effect.fnUntraced(function*(this: DatabaseLeader, cause: Cause.Cause<unknown>) {
    const { path, replica } = this.#parts
    const error = Cause.squash(cause)
    const problem = messageOf(error)
    this.#chain?.break()
    yield* this.#writer.stop
    if (propertiesOf(error).isDamaged === true && (yield* replica.pages.checks.suspect)) return
    const work = this.events.send({ _tag: "Failed" })
    if (work === undefined) return
    this.problem = problem
    const line = Effect.logError(
      "cannot run the writes of a database, and tries again: check the free space, the disk and the memory"
    )
    yield* Effect.annotateLogs(line, { path, problem })
    yield* Effect.orDie(this.#perform(work))
  })

  /** Runs the leader's loop. When it ends, it calls `onEnd` and then refuses the requests left. */
  run(onEnd: () => void): Effect.Effect<never> {
    const { fork, node, replica } = this.#parts
    fork(this.events.timer.run)
    fork(this.#commits.timer.run)
    replica.pages.observer = {
      onApplied: (version) => this.#chain?.onApplied(version),
      onLoss: () => {
        this.#chain?.break()
        this.events.wake()
      }
    }
    const next = Effect.suspend(() => this.#perform(this.events.send({ _tag: "Idle", facts: this.#facts() })))
    const step = Effect.catchCause(next, (cause) => this.#recover(cause))
    const end = Effect.suspend(() => {
      onEnd()
      this.#commits.flush()
      replica.pages.observer = undefined
      this.events.send({ _tag: "TermEnded" })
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
