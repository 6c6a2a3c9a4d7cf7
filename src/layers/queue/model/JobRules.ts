/**
 * The rules of job queues: they execute a command on the keys of its queue, and know nothing else.
 * Every server runs them, so what they compute is fixed for each feature level. Below level 3,
 * clients run them (`OldServerFallback.ts`).
 */
import { Buffer } from "node:buffer"
import { valueBytesMax } from "../../kv/model/Limits.ts"
import { unescape } from "../../kv/ReservedPrefixes.ts"
import * as Suspects from "./CrashRules.ts"
import * as GroupRates from "./GroupRateRules.ts"
import * as Groups from "./GroupRules.ts"
import { type JobHeader, keepMsOf } from "./Job.ts"
import { weightOf } from "./JobCommands.ts"
import type { Action, AttemptEnd, DispatchedJob, JobCommand, NewJob, Work } from "./JobCommands.ts"
import { type Keys, Moves, type Stored } from "./JobMoves.ts"
import { type JobResult, noResult } from "./JobResults.ts"
import { clockStepMs, jobsMax, prefetchBytesMax, timeMax } from "./Limits.ts"
import * as Logs from "./LogRules.ts"
import { keysOf, type QueueKeys, splitKey, timeIn, workerPattern } from "./QueueKeys.ts"
import * as Records from "./QueueRecords.ts"
import * as RateLimits from "./RateLimitRules.ts"
import * as Schedules from "./ScheduleRules.ts"
import * as Steps from "./StepRules.ts"

const workerDied = Buffer.from(
  JSON.stringify({ tag: "WorkerDied", message: "the worker stopped during the attempt", fields: {} })
)

export class Rules {
  private readonly store: Keys
  private readonly keys: QueueKeys
  readonly #timeMs: number
  readonly #jobsMax: number
  /** The number of jobs that the command may still move by itself. The leader moves the rest. */
  #left: number
  readonly moves: Moves

  constructor(store: Keys, { queue, timeMs }: Omit<JobCommand, "action">, limit: number = jobsMax) {
    this.store = store
    this.keys = keysOf(queue)
    this.#timeMs = Math.min(timeMs, timeMax)
    this.#left = this.#jobsMax = limit
    this.moves = new Moves(store, this.keys, store.revision - 1)
  }

  execute(action: Action): JobResult {
    if (action._tag === "Work") return { _tag: "Worked", isRegistered: this.#work(action) }
    if (action._tag === "Steps") {
      return { _tag: "JobsAdded", areNew: action.steps.map((step) => Steps.add(this.store, this.keys, step)) }
    }
    if (action._tag === "Log") Logs.append(this.store, this.keys, action)
    if (action._tag === "Keep") {
      RateLimits.maintain(this.store, this.keys, this.#timeMs, action.seen)
      this.#maintain(action.keys)
    }
    if (action._tag === "Fire") {
      for (const job of Schedules.fire(this.store, this.keys, action.schedules, this.#timeMs)) this.#add(job)
    }
    const areNew = action._tag === "Add" ? action.jobs.map((job) => this.#add(job)) : undefined
    this.#giveTurns()
    // A `Bulk` command has no time for the start of a job, so the worker has to ask.
    if (this.moves.waiting > 0 && action._tag !== "Bulk") this.#dispatchToReceiver()
    return areNew === undefined ? noResult : { _tag: "JobsAdded", areNew }
  }

  #add({ dueMs, element: payload, id, replaces, ticket: value }: NewJob): boolean {
    const { keys, store } = this
    const header = Records.decodeHeader(value)
    const ended = header.isCustomId ? store.get(keys.endOf(id)) : undefined
    if (ended === undefined ? header.isCustomId && store.get(keys.job(id)) !== undefined : replaces !== true) {
      return false
    }
    if (ended !== undefined) {
      store.delete(keys.failedAt(Records.decodeOutcome(ended.value).at, id))
      store.delete(ended.key)
      Logs.sweep(store, keys, id, true)
    }
    store.put(keys.job(id), payload)
    if (dueMs === undefined) this.moves.wait(id, header)
    else store.put(keys.delayedUntil(dueMs, id), value)
    return true
  }

  /** A worker whose lease has ended can still end the jobs that nobody has taken over. */
  #work(work: Work): boolean {
    const { keys, store } = this
    const { canReceive, capacity, ends, worker } = work
    for (const end of ends) this.#end(worker, end)
    this.#giveTurns()
    const registration = store.get(keys.worker(worker))
    if (registration === undefined) return false
    const isAlone = store.count(keys.workers) === 1
    this.#dispatch(work, isAlone ? work.ahead : 0, true)
    const receiver = this.#receiver()
    const offer = Records.encodeReceiver(work)
    if (isAlone && canReceive && capacity > 0) {
      if (receiver !== offer) store.put(keys.receiver, offer, registration.lease)
    } else if (Records.workerOfReceiver(receiver) === worker) store.delete(keys.receiver)
    return true
  }

  #end(worker: string, { id, outcome, revision }: AttemptEnd): void {
    const running = this.store.get(this.keys.runningAt(worker, id))
    if (running?.createRevision !== revision) return
    let header = Records.decodeHeader(running.value)
    if (outcome._tag === "Explained") return this.#explain(id, header, outcome.details)
    this.store.delete(running.key)
    if (header.options?.crashes !== undefined && this.store.level >= 4) {
      Suspects.unmark(this.store, this.keys, running)
      // An attempt that a deployment has interrupted proves nothing.
      if ("dueMs" in outcome || (outcome._tag === "Released" && outcome.isCounted)) header = Suspects.cleared(header)
    }
    if (outcome._tag === "Completed") return this.#complete(id, header, outcome.result)
    if (outcome._tag === "Failed") return this.moves.fail(id, header, outcome.error, this.#timeMs)
    const isCounted = "isCounted" in outcome && outcome.isCounted
    const next = isCounted ? header : { ...header, attempts: Math.max(0, header.attempts - 1) }
    if (outcome._tag === "Suspended") return Steps.suspend(this.store, this.keys, this.moves, id, next, outcome)
    if (outcome._tag !== "Delayed") return this.#offerAgain(id, next, outcome._tag === "Returned" ? 0 : revision)
    const options = outcome.isDeclined === true
      ? { ...next.options, declines: (next.options?.declines ?? 0) + 1 }
      : next.options
    this.moves.delay(id, { ...next, options }, outcome.dueMs, outcome.delayMs ?? outcome.dueMs, outcome.error)
  }

  #explain(id: string, { attempts }: JobHeader, details: Uint8Array): void {
    if (this.store.level < 4) return
    Logs.appendError(this.store, this.keys, id, { attempt: attempts, atMs: this.#timeMs, details })
  }

  /** Lets a job that has run wait for a worker. A more urgent one may get its turn then. */
  #offerAgain(id: string, header: JobHeader, revision: number): void {
    this.moves.offer(id, header, revision)
    const group = header.options?.group?.name
    if (group !== undefined && this.store.level >= 4) this.moves.groups.add(group)
  }

  #complete(id: string, header: JobHeader, result: Uint8Array | undefined): void {
    const { keys, store } = this
    const atMs = this.#timeMs
    const shortKeepMs = store.level < 4 ? undefined : header.options?.shortKeepMs
    const keepMs = typeof shortKeepMs === "number" ? shortKeepMs : keepMsOf(header)
    if (keepMs > 0) {
      const record = result === undefined
        ? Records.encodeOutcome("completed", atMs)
        : Records.encodeKept(atMs, result, store.get(keys.job(id))?.value ?? new Uint8Array(), header)
      if (record.length > valueBytesMax) {
        const error = `the work is done, but its payload and result together exceed ${valueBytesMax} bytes`
        return this.moves.fail(id, header, error, atMs)
      }
      store.put(keys.endOf(id), record)
      if (atMs + keepMs < timeMax) store.put(keys.expiringAt(atMs + keepMs, id), "")
    }
    Logs.sweep(store, keys, id, keepMs <= 0)
    store.delete(keys.job(id))
    this.moves.endTurn(id, header)
    if (header.options?.children !== undefined) store.follow?.(id)
  }

  #receiver(): string {
    const receiver = this.store.get(this.keys.receiver)
    return receiver === undefined ? "" : Records.textOf(receiver.value)
  }

  /**
   * Dispatches jobs to the only worker. Several workers have to ask, so that one that is paused
   * or cut off keeps no job from the others.
   */
  #dispatchToReceiver(): void {
    if (this.store.deliver === undefined) return
    const receiver = Records.decodeReceiver(this.#receiver())
    if (!receiver || !workerPattern.test(receiver.worker) || this.store.count(this.keys.workers) !== 1) return
    if (this.store.get(this.keys.worker(receiver.worker)) !== undefined) this.#dispatch(receiver, 0, false)
  }

  #dispatch({ attempts, capacity, worker }: Records.Receiver, prefetch: number, hasAsked: boolean): void {
    const { keys, store } = this
    const room = capacity - store.count(keys.runningAt(worker, ""))
    const limits = RateLimits.inForce(store, keys)
    const allowance = RateLimits.allowance(store, keys, limits)
    const wanted = limits.length === 0 && allowance === Infinity ? room + prefetch : Math.min(room, allowance)
    const count = store.get(keys.paused) === undefined ? Math.min(wanted, this.#jobsMax) : 0
    const jobs: Array<DispatchedJob> = []
    const ofWorkers = count > 0 ? Groups.limitOfWorkers(store, keys) : undefined
    const rate = count > 0 ? GroupRates.inForce(store, keys) : undefined
    let weight = 0
    for (const next of Suspects.nextJobs(store, keys, worker, count)) {
      const { key, value } = next
      if ((weight += weightOf(key, value)) > jobsMax) break
      const { id } = splitKey(keys.waiting, key)
      const before = Records.decodeHeader(value)
      const maxAttempts = before.options?.attempts ?? attempts
      const isPrefetched = jobs.length >= room
      // A worker that dies uses up the attempt, so it gets the last one only to begin it at once.
      if (before.attempts + 1 >= maxAttempts && (isPrefetched || !hasAsked)) break
      const isSuspect = store.level >= 4 && key.startsWith(keys.suspects)
      if (isPrefetched && (isSuspect || rate !== undefined || before.payloadBytes > prefetchBytesMax)) break
      const group = before.options?.group?.name
      const limit = ofWorkers ?? Groups.limitAfterWorkers(store, keys, id, before)
      if (group !== undefined && limit !== undefined && !this.#keepsTurn(next, group, limit)) continue
      // `#keepsTurn` may have withdrawn the job, also while it checked an earlier one.
      if (group !== undefined && store.level >= 4 && store.get(key) === undefined) continue
      if (group !== undefined && rate !== undefined && !GroupRates.start(store, keys, group, rate, this.moves.next++)) {
        this.#withdraw(Groups.toHolder(store, keys, next))
        continue
      }
      store.delete(key)
      const job = store.get(keys.job(id))
      if (job === undefined) this.moves.endTurn(id, before)
      else if (before.attempts >= maxAttempts) {
        const error = `the job had ${before.attempts} attempts, the maximum of this worker`
        this.moves.fail(id, { ...before, maxAttempts }, error, this.#timeMs)
      } else {
        const begun = { ...Steps.resumed(store, before), attempts: before.attempts + 1, maxAttempts }
        const header = Buffer.from(Records.encodeHeader(begun, this.#timeMs))
        store.put(keys.runningAt(worker, id), header)
        if (isSuspect) Suspects.mark(store, keys, { worker, id, beganMs: this.#timeMs }, before)
        jobs.push({ id, revision: store.revision, header, payload: job.value })
      }
    }
    RateLimits.count(store, limits, jobs.length)
    store.deliver?.(worker, jobs, room - jobs.length)
  }

  /** Takes back the turns that a group has beyond `limit`. Returns true if this job may begin. */
  #keepsTurn(job: Stored, group: string, limit: number): boolean {
    const { keys, store } = this
    const excess = (): number => store.count(keys.turnsOf(group)) - limit
    if (excess() > 0 && this.#left > 0 && store.get(job.key) !== undefined) {
      const last = Groups.holders(store, keys, group)
      const chosen = last.length > 0 ? last : [Groups.toHolder(store, keys, job)]
      for (const holder of chosen.slice(0, Math.min(Math.ceil(excess()), this.#left))) this.#withdraw(holder)
    }
    return excess() <= 0
  }

  #withdraw(holder: Groups.Holder): void {
    this.#take(holder.key)
    Groups.withdraw(this.moves, holder)
  }

  #giveTurns(): void {
    const { keys, store } = this
    if (this.moves.groups.size === 0 || Groups.hasCoordinator(store, keys)) return
    const ofWorkers = Groups.limitOfWorkers(store, keys)
    const rate = GroupRates.inForce(store, keys)
    for (const group of this.moves.groups) {
      const waiting = keys.waitingIn(group)
      const turns = keys.turnsOf(group)
      const [next] = store.first(waiting, 1)
      if (next === undefined) continue
      const free = (ofWorkers ?? Records.decodeHeader(next.value).options?.group?.limit ?? 1) - store.count(turns)
      for (const job of store.first(waiting, Math.min(free, GroupRates.left(store, keys, group, rate), this.#left))) {
        if (this.#left <= 0) return
        this.#giveTurn(group, job, ofWorkers !== undefined)
      }
      for (const [job, holder] of Groups.overtaking(store, keys, group)) {
        if (this.#left <= 0) return
        this.#withdraw(holder)
        this.#giveTurn(group, job, ofWorkers !== undefined)
      }
    }
  }

  #giveTurn(group: string, { key, value }: Stored, isBorrowed: boolean): void {
    const { id, part: place } = splitKey(this.keys.waitingIn(group), key)
    const turn = this.store.level < 4 ? "" : Records.encodeTurn(place, isBorrowed)
    const header = Records.decodeHeader(value)
    this.#take(key, value)
    // The end of a job with a damaged header would not end its turn.
    if (header.options?.group?.name === group) this.store.put(`${this.keys.turnsOf(group)}${id}`, turn)
    this.moves.offer(id, header)
  }

  #take(key: string, header?: Uint8Array): void {
    this.#left -= weightOf(key, header)
    this.store.delete(key)
  }

  /** Takes the keys below `prefix` whose time has come, and leaves room for other work. */
  #takeDue(prefix: string): ReadonlyArray<Stored> {
    const rest = Math.ceil(this.#left / 2)
    const isDue = ({ key }: Stored): boolean => timeIn(prefix, key) <= this.#timeMs
    const due = this.store.first(prefix, 1).some(isDue) ? this.store.first(prefix, rest).filter(isDue) : []
    return due.filter(({ key, value }) => {
      if (this.#left <= rest) return false
      this.#take(key, value)
      return true
    })
  }

  #maintain(toCheck: ReadonlyArray<string>): void {
    const { keys, store } = this
    for (const { key, value } of this.#takeDue(keys.delayed)) {
      this.moves.wait(splitKey(keys.delayed, key).id, Records.decodeHeader(value))
    }
    for (const due of this.#takeDue(keys.expiring)) {
      const { id } = splitKey(keys.expiring, due.key)
      Suspects.expire(store, keys, due)
      GroupRates.expire(store, keys, this.moves, due)
      // After a worker of an earlier version, the parent may still lack the result.
      store.follow?.(id)
      const ended = store.get(keys.endOf(id))
      // Otherwise, the record belongs to a later job with this id.
      if (ended?.createRevision === due.createRevision) store.delete(ended.key)
    }
    for (const key of toCheck) if (this.#left > 0) this.#correct(key)
  }

  #correct(key: string): void {
    const { keys, store } = this
    const found = store.get(key)
    if (key.startsWith(keys.groups)) {
      const { id, part } = splitKey(key.startsWith(keys.turns) ? keys.turns : keys.waitingInGroups, key)
      this.moves.groups.add(unescape(part))
      if (found === undefined || !key.startsWith(keys.turns)) return
      // Workers of version 0.1.0 end a job without its turn.
      if (store.get(keys.job(id)) === undefined || store.get(keys.endOf(id)) !== undefined) this.#take(key)
    } else if (found === undefined) return
    else if (key === keys.receiver) this.#take(key)
    else if (key.startsWith(keys.starts)) GroupRates.stamp(store, keys, found, this.#timeMs)
    else if (key.startsWith(keys.logs)) Logs.sweep(store, keys, key.slice(keys.logs.length))
    else if (key.startsWith(keys.running)) this.#recover(found)
    else if (key.startsWith(keys.delayed)) {
      const delayMs = Records.decodeTimed(found.value).timeMs ?? Infinity
      if (!(timeIn(keys.delayed, key) - Math.max(0, delayMs) > this.#timeMs + clockStepMs)) return
      this.#take(key)
      store.put(keys.delayedUntil(this.#timeMs + delayMs, splitKey(keys.delayed, key).id), found.value)
    }
  }

  /** Takes a job from a dead worker once there is another one. Until then, the first may return. */
  #recover(running: Stored): void {
    const { createRevision, key, value } = running
    const { id, part } = splitKey(this.keys.running, key)
    if (this.store.get(this.keys.worker(part)) !== undefined || this.store.count(this.keys.hosts) === 0) return
    const header = Records.decodeHeader(value)
    this.#take(key, value)
    if (this.store.level >= 4 && header.options?.crashes !== undefined) {
      Suspects.unmark(this.store, this.keys, running)
    }
    this.#explain(id, header, workerDied)
    const next = this.store.level < 4 ? header : Suspects.afterCrash(header)
    if (header.attempts < header.maxAttempts) this.#offerAgain(id, next, createRevision)
    else this.moves.fail(id, header, "the worker stopped during the last attempt", this.#timeMs)
  }
}
