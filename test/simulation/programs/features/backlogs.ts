/**
 * Programs that add many flows before they work them off, often until a quota or the store is full.
 * Half of the runs have an outage of minutes. Programs and servers can be those of a release that
 * has flows.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { connection } from "../../../../src/layers/kv/client/StoreAccess.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import { type Plan, type Scale } from "../../../../src/testing/programs/plan.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Session, Stage } from "../../../../src/testing/programs/Stage.ts"
import { Backlog, nameIn } from "./backlogs/Backlog.ts"
import { checkQuota, checkReleases } from "./backlogs/history.ts"
import { Member } from "./backlogs/Member.ts"
import * as Probe from "./backlogs/probe.ts"
import { drawShape, type Room, type Shape, team } from "./backlogs/Shape.ts"
import { cues } from "./queues/cues.ts"
import * as Operator from "./queues/operator.ts"
import { current, type Version } from "./queues/Version.ts"

const scale: Scale = {
  sizes: [1, 3],
  programs: [1, 2, 2],
  faultyMs: [4000, 6000],
  faults: 2,
  longestMs: [300, 2000],
  lateMsMax: 1000,
  storeBytesMax: 64 << 20,
  longOutages: { share: 0.5, cues: [cues.end, cues.end, cues.flow] }
}

const limitsOf = (room: Room | undefined) => ({
  storeBytesMax: room?.kind === "store" ? room.bytesMax : scale.storeBytesMax,
  quotas: room?.kind === "quota" ? [`queue:${team}*=${room.bytesMax}`] : []
})

/** Returns a function that opens queues. Without `hasCommands`, those of 0.7.0 use transactions. */
const opener = (
  version: Version,
  { client }: Program,
  hasCommands: boolean = true
): (name: string) => Effect.Effect<Operator.Queue> => {
  const store = { ...version.KeyValueClient.make(client), ...(!hasCommands && { [connection]: undefined }) }
  const opened = new Map<string, Operator.Queue>()
  return Effect.fnUntraced(function*(name) {
    const making = version.JobQueue.make<string, string>({ name })
    const queue = opened.get(name) ??
      (yield* Effect.provideService(making, version.KeyValueClient.KeyValueClient, store))
    opened.set(name, queue)
    return queue
  }, Effect.orDie)
}

const areDead = (programs: ReadonlySet<Program>): boolean => [...programs].every(({ isDead }) => isDead)

class BacklogRun implements Session {
  readonly #stage: Stage
  readonly #draws: Draws
  readonly #plan: Plan
  readonly #versions: ReadonlyArray<Version>
  readonly #shape: Shape
  readonly #backlog: Backlog
  readonly #queues: ReadonlyArray<string>
  /** The programs that add the backlog, and those that may still add any job. */
  readonly #filling = new Set<Program>()
  readonly #producing = new Set<Program>()
  #phase: "preparing" | "filling" | "working" | "drained" = "preparing"

  constructor(stage: Stage, draws: Draws, plan: Plan, released: ReadonlyArray<Version>) {
    this.#stage = stage
    this.#draws = draws
    this.#plan = plan
    this.#versions = [current, ...released.filter(() => draws.happens(0.4))]
    const earlier = released.find(() => draws.happens(0.3))
    this.#shape = drawShape(draws)
    this.#queues = [...new Set([this.#shape.parents, this.#shape.children])]
    stage.note(JSON.stringify(this.#shape))
    const limits = limitsOf(this.#shape.room)
    stage.servers.stateMachine = current.KeyValueStore.layerWithLimits(limits)
    if (earlier !== undefined) {
      for (const id of draws.shuffled(stage.servers.ids).slice(0, draws.between(1, plan.size))) {
        stage.servers.earlier.set(id, earlier.KeyValueStore.layerWithLimits(limits))
        stage.note(`${id} supports level ${earlier.level}`)
      }
    }
    this.#backlog = new Backlog(stage, this.#shape, this.#versions.length > 1)
  }

  readonly work = Effect.fnUntraced(
    { self: this },
    function*(this: BacklogRun, program: Program) {
      const stage = this.#stage
      const { isAddedFirst, isKeptFull, jobsMax } = this.#shape
      const version = program.draws.pick(this.#versions)
      stage.note(`${program.name} has level ${version.level}`)
      const member = new Member(stage, this.#backlog, program, opener(version, program))
      const hasCommands = version === current || !this.#shape.endsInTransactions
      const queues = yield* Effect.forEach(this.#queues, opener(version, program, hasCommands))
      const work = Effect.forEach(queues, (queue) => Effect.forkScoped(member.work(queue)))
      this.#filling.add(program)
      this.#producing.add(program)
      if (!isAddedFirst) yield* work
      yield* Operator.until(() => this.#phase !== "preparing", 50)
      if (this.#phase === "filling") yield* member.fill(jobsMax)
      this.#filling.delete(program)
      yield* Operator.until(() => this.#phase !== "filling", 50)
      if (isAddedFirst) yield* work
      if (isKeptFull) yield* Effect.repeat(Effect.delay(member.fill(2 * jobsMax), 100), { times: 10 })
      this.#producing.delete(program)
      yield* Operator.until(() => this.#phase === "drained")
    },
    Effect.scoped,
    (work, program) => Effect.ensuring(work, Effect.sync(() => program.exit()))
  )

  /** Retries or removes the failed jobs of a queue. Returns the number of jobs that it had. */
  readonly #tend = Effect.fnUntraced({ self: this }, function*(this: BacklogRun, queue: Operator.Queue) {
    const { delayed, failed, running, waiting } = yield* queue.counts
    for (const { id, payload = "" } of failed === 0 ? [] : yield* Stream.runCollect(queue.jobs("failed"))) {
      const job = this.#backlog.jobs.get(nameIn(payload))
      // A parent fails for good once a child is removed.
      const isOrphaned = job?.children.some(({ isRemoved }) => isRemoved) === true
      const how = isOrphaned || (job?.fails === true && this.#draws.happens(0.3)) ? "remove" : "retry"
      if (job !== undefined && how === "remove") job.isRemoved = true
      this.#stage.note(`the operator calls ${how} for ${job?.name}`)
      yield* Probe.change(this.#stage, queue, how, id)
    }
    return delayed + failed + running + waiting
  })

  readonly #upgrade = Effect.fnUntraced({ self: this }, function*(this: BacklogRun) {
    const ids = this.#draws.happens(0.7) ? [...this.#stage.servers.earlier.keys()] : []
    for (const id of ids) {
      yield* Effect.sleep(this.#draws.between(1, Math.floor(this.#plan.faultyMs / ids.length)))
      yield* Operator.restart(this.#stage, id, this.#draws.happens(0.5))
    }
  })

  readonly operate = Effect.fnUntraced({ self: this }, function*(this: BacklogRun, program: Program) {
    const stage = this.#stage
    const open = opener(current, program)
    const { room } = this.#shape
    yield* Effect.forkScoped(this.#upgrade())
    yield* Effect.forkScoped(Effect.forever(Effect.delay(Effect.sync(() => this.#backlog.checkWaiting()), 250)))
    if (room !== undefined) yield* Probe.prepare(yield* open(Probe.probeQueue))
    this.#phase = "filling"
    yield* Effect.delay(Operator.until(() => areDead(this.#filling), 50), 100)
    if (room !== undefined) yield* Probe.run(stage, program, yield* open(Probe.probeQueue))
    this.#phase = "working"
    const queues = yield* Effect.forEach(this.#queues, open)
    const round = Effect.gen({ self: this }, function*() {
      // No job can be added after that, because the last requests need only a moment.
      const isLast = stage.isOver && areDead(this.#producing) && stage.isCalm(stage.nowMs - 50)
      const left = yield* Effect.forEach(queues, this.#tend)
      program.waitsFor = `the end of ${left.join(" and ")} jobs in ${this.#queues.join(" and ")}`
      return isLast && left.every((count) => count === 0)
    })
    yield* Operator.eventually(round, (isEmpty) => isEmpty)
    this.#phase = "drained"
  })

  readonly end = Effect.fnUntraced({ self: this }, function*(this: BacklogRun, program: Program) {
    const stage = this.#stage
    const { room } = this.#shape
    this.#backlog.checkEnds()
    // A full store keeps only a part of its history.
    const history = room?.kind === "store" ? [] : yield* Operator.history(program, "_titan/")
    if (room?.kind === "quota") checkQuota(stage, room.bytesMax, history)
    if (!this.#shape.endsInTransactions) checkReleases(stage, history)
    yield* Operator.compareServers(stage, program)
    const queues = yield* Effect.forEach([...this.#queues, Probe.probeQueue], opener(current, program))
    const mayStay = (key: string): boolean =>
      // A record can be removed without its key of expiry.
      (this.#shape.keeping > 0 && key.includes("/expiring/"))
      // The transactions of released clients don't delete the errors that a leader adds.
      || (this.#shape.endsInTransactions && this.#versions.length > 1 && key.includes("/errors/"))
    yield* Operator.empty(program, queues, mayStay, () => false)
  })
}

/** Returns the feature, with programs and servers of this version and of the `released` ones. */
export const backlogsWith = (released: ReadonlyArray<Version>): Feature => ({
  name: "backlogs",
  scale,
  without: ["FullStore", "Restore", "Recover", "CreateAnew"],
  start: (stage, draws, plan) => new BacklogRun(stage, draws, plan, released)
})

export const backlogs: Feature = backlogsWith([])
