/**
 * Programs that repeat each other's keyed commands, and consume the events with a receiver that
 * fails. Meanwhile an operator takes snapshots, drops consumers, adds one while a member is down,
 * and deploys the machine's next version.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as Machine from "../../../../src/services/Machine.ts"
import * as ConsumerEntries from "../../../../src/services/machine/encoding/ConsumerEntries.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { requestTo, type StateMachine } from "../../../../src/services/StateMachine.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import { has, type Plan } from "../../../../src/testing/programs/plan.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Session, Stage } from "../../../../src/testing/programs/Stage.ts"
import { counting, Declined, handlers, isDeclined, type Payment, procedures } from "../../payments.ts"
import { Deliveries, keepMs, lateCents } from "./deliveries/Deliveries.ts"

const First = Machine.make("payments", { ...procedures, keepKeys: keepMs })
const Second = Machine.make("payments", {
  ...procedures,
  keepKeys: keepMs,
  version: 2,
  previous: First,
  convert: (old) => old
})

/** A consumer pauses for a minute at most, and then works off its backlog. */
const settleMs = 65_000

const consumers = ["mail", "late"]

class Run implements Session {
  readonly #stage: Stage
  readonly #draws: Draws
  readonly #plan: Plan
  readonly #model: Deliveries
  readonly #alone: boolean
  readonly #upgraded: Layer.Layer<StateMachine>
  /** The time at which the programs get the consumer `late`. */
  readonly #lateMs: number
  #downUntilMs = 0

  constructor(stage: Stage, draws: Draws, plan: Plan) {
    this.#stage = stage
    this.#draws = draws
    this.#plan = plan
    this.#model = new Deliveries(stage)
    this.#lateMs = draws.below(plan.faultyMs / 2)
    // The simulated restore needs the store.
    this.#alone = draws.happens(0.5) && !has(plan, "Restore")
    const observed: Machine.Handlers<
      number,
      (typeof procedures.commands)[0],
      (typeof procedures.queries)[0],
      number
    > = {
      ...handlers,
      Pay: (state, payment, at) => {
        const { events, number } = this.#model.ran(state, payment, at)
        return isDeclined(at.index)
          ? Result.fail(new Declined({ index: number }))
          : Result.succeed({ state: number, result: number, events })
      }
    }
    const programOf = (payments: { readonly layer: Layer.Layer<StateMachine> }) =>
      this.#alone ? payments.layer : KeyValueStore.layerWithMachines({ payments })
    const first = First.implement(counting)(observed)
    stage.servers.stateMachine = programOf(first)
    this.#upgraded = programOf(Machine.upgrade(first, Second.implement(counting)(observed), {}))
  }

  #clients({ client }: Program) {
    const alone = this.#alone
    return Layer.merge(First.layerClient({ alone }), Second.layerClient({ alone })).pipe(
      Layer.provide(Layer.succeed(RaftClient, client))
    )
  }

  #receive(program: Program, consumer: string, event: number, id: string): Effect.Effect<void, string> {
    this.#model.offered(event, id)
    const answer = Effect.suspend(() =>
      !this.#stage.isOver && (this.#stage.nowMs < this.#downUntilMs || program.draws.happens(0.05))
        ? Effect.fail("the receiver is down")
        : Effect.sync(() => this.#model.handled(consumer, event))
    )
    return Effect.delay(answer, program.draws.below(40))
  }

  #pay(client: typeof First.client.Service, payment: Payment) {
    const calledMs = this.#stage.nowMs
    const replied = (run: number) => Effect.sync(() => this.#model.replied(payment, run, calledMs))
    return Effect.matchEffect(client.Pay(payment), {
      onSuccess: replied,
      onFailure: (error) => {
        if (error._tag === "Declined") return replied(error.index)
        this.#stage.note(`order ${payment.order} fails: ${error.reason}`)
        if (error.reason === "KeyReused") this.#model.refused(payment)
        return Effect.fail(error)
      }
    })
  }

  readonly work = Effect.fnUntraced({ self: this }, function*(this: Run, program: Program) {
    const { draws } = program
    const services = yield* Layer.build(this.#clients(program))
    const consume = (name: string, start: "oldest" | "now") =>
      Second.layerConsumer(name, { start }, (event, { id }) => this.#receive(program, name, event, id)).pipe(
        Layer.provide([Layer.succeedContext(services), Logger.layer([])]),
        Layer.build
      )
    yield* consume("mail", "oldest")
    let hasLate = false
    const clients = [Context.get(services, First.client), Context.get(services, Second.client)]
    while (!this.#stage.isOver) {
      if (!hasLate && this.#stage.nowMs >= this.#lateMs) hasLate = yield* Effect.as(consume("late", "now"), true)
      // All programs draw from the same few orders, which change slowly.
      const order = `${Math.floor(this.#stage.nowMs / 1000) + draws.below(8)}`
      const payment = { order, cents: draws.happens(0.9) ? (hasLate ? lateCents : 1) : 2 }
      yield* Effect.ignore(program.waitingFor(`order ${order}`, this.#pay(draws.pick(clients), payment)))
      yield* Effect.sleep(draws.between(10, 600))
    }
    if (!hasLate) yield* consume("late", "now")
    // The consumers end with this scope.
    yield* Effect.sleep(settleMs)
  }, (work, program) => Effect.onInterrupt(work, () => Effect.sync(() => program.exit())))

  /** Proposes to one node, whose log then shows how far the drop can reach. */
  readonly #drop = Effect.fnUntraced({ self: this }, function*(this: Run, name: string) {
    const { servers } = this.#stage
    const leader = yield* servers.leader
    if (leader === undefined || !servers.running().includes(leader)) return
    const node = servers.node(leader)
    const entry = ConsumerEntries.encode({ _tag: "Drop", name })
    const drop = this.#model.dropping(name)
    const proposed = node.propose(this.#alone ? entry : requestTo("payments", entry))
    // After a timeout, a paused node may still append it.
    const ended = yield* Effect.timeoutOption(Effect.ignore(proposed), 5000)
    if (ended._tag === "Some") drop.upTo = (yield* node.status).lastLogIndex
    this.#stage.note(`the operator drops ${name}, up to entry ${drop.upTo} at most`)
  })

  readonly #stopMemberForLate = Effect.fnUntraced({ self: this }, function*(this: Run) {
    const { servers } = this.#stage
    yield* Effect.sleep(Math.max(0, this.#lateMs - 500))
    const id = this.#draws.pick(servers.ids)
    this.#stage.note(`${id} is down while the programs get a new consumer`)
    yield* servers.crash(id)
    yield* Effect.sleep(this.#draws.between(1000, 8000))
    yield* servers.start
  })

  readonly operate = Effect.fnUntraced({ self: this }, function*(this: Run) {
    const { servers } = this.#stage
    const draws = this.#draws
    if (draws.happens(0.7)) yield* Effect.forkScoped(this.#stopMemberForLate())
    const deployMs = draws.below(this.#plan.faultyMs)
    const outdated = [...servers.ids]
    while (!this.#stage.isOver || outdated.length > 0) {
      yield* Effect.sleep(draws.between(200, 2000))
      if (draws.happens(0.1)) this.#downUntilMs = this.#stage.nowMs + draws.between(1000, 15_000)
      if (!this.#stage.isOver && draws.happens(0.08)) yield* this.#drop(draws.pick(consumers))
      const id = draws.pick(servers.ids)
      if (servers.running().includes(id)) yield* Effect.ignore(Effect.timeout(servers.node(id).takeSnapshot, 1000))
      const next = this.#stage.nowMs >= deployMs ? outdated.pop() : undefined
      if (next === undefined) continue
      this.#stage.note(`${next} gets version 2`)
      servers.stateMachine = this.#upgraded
      yield* servers.crash(next)
      yield* servers.start
    }
  })

  readonly end = Effect.fnUntraced({ self: this }, function*(this: Run, program: Program) {
    const stage = this.#stage
    for (const id of stage.servers.running()) {
      const { keys = 0, version } = (yield* stage.servers.node(id).status).ownMachines?.[0] ?? {}
      if (keys > 0) stage.fail("keys expire in the end", `${id} has ${keys}`)
      if (version !== 2) stage.fail("the cluster switches to the new version", `${id} runs version ${version}`)
    }
    const client = yield* Effect.provide(Second.client, this.#clients(program))
    const state = yield* client.Total()
    for (const name of consumers) this.#model.checkAllHandled(name, state)
    yield* Effect.catch(
      this.#pay(client, { order: "last", cents: 1 }),
      ({ message }) => Effect.sync(() => stage.fail("a working consumer blocks no command", message))
    )
  })
}

export const deliveries: Feature = {
  name: "deliveries",
  // A machine that runs alone has no store.
  without: ["Revoke", "FullStore"],
  node: { backlogBytesMax: 1500, settings: { snapshotEntries: 30 } },
  start: (stage, draws, plan) => new Run(stage, draws, plan)
}
