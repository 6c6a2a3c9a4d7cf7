/**
 * Programs that repeat each other's keyed commands, and consume the events with a receiver that
 * fails. Meanwhile an operator takes snapshots, and deploys the machine's next version.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as Machine from "../../../../src/services/Machine.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import type { StateMachine } from "../../../../src/services/StateMachine.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Plan } from "../../../../src/testing/programs/plan.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Session, Stage } from "../../../../src/testing/programs/Stage.ts"
import { counting, handlers, type Payment, procedures } from "../../payments.ts"
import { Deliveries, keepMs } from "./deliveries/Deliveries.ts"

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

const consumers = ["mail", "audit"]

class Run implements Session {
  readonly #stage: Stage
  readonly #draws: Draws
  readonly #plan: Plan
  readonly #model: Deliveries
  readonly #alone: boolean
  readonly #upgraded: Layer.Layer<StateMachine>
  #downUntilMs = 0

  constructor(stage: Stage, draws: Draws, plan: Plan) {
    this.#stage = stage
    this.#draws = draws
    this.#plan = plan
    this.#model = new Deliveries(stage, consumers)
    this.#alone = draws.happens(0.5)
    const observed: typeof handlers = {
      ...handlers,
      Pay: (total, payment, at) => {
        this.#model.ran(payment, at.index)
        return handlers.Pay(total, payment, at)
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

  #receive(program: Program, consumer: string, event: number): Effect.Effect<void, string> {
    const answer = Effect.suspend(() =>
      !this.#stage.isOver && (this.#stage.nowMs < this.#downUntilMs || program.draws.happens(0.05))
        ? Effect.fail("the receiver is down")
        : Effect.sync(() => this.#model.handled(consumer, event))
    )
    return Effect.delay(answer, program.draws.below(40))
  }

  #pay(client: typeof First.client.Service, payment: Payment) {
    const calledMs = this.#stage.nowMs
    const replied = (index: number) => Effect.sync(() => this.#model.replied(payment, index, calledMs))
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
    const layers = consumers.map((name) =>
      Second.layerConsumer(name, { start: "oldest" }, (event) => this.#receive(program, name, event))
    )
    const services = yield* Layer.mergeAll(Layer.empty, ...layers).pipe(
      Layer.provideMerge(this.#clients(program)),
      Layer.provide(Logger.layer([])),
      Layer.build
    )
    const clients = [Context.get(services, First.client), Context.get(services, Second.client)]
    while (!this.#stage.isOver) {
      // All programs draw from the same few orders, which change slowly.
      const order = `${Math.floor(this.#stage.nowMs / 1000) + draws.below(8)}`
      const payment = { order, cents: draws.happens(0.9) ? 1 : 2 }
      yield* Effect.ignore(program.waitingFor(`order ${order}`, this.#pay(draws.pick(clients), payment)))
      yield* Effect.sleep(draws.between(10, 600))
    }
    // The consumers end with this scope.
    yield* Effect.sleep(settleMs)
  }, (work, program) => Effect.onInterrupt(work, () => Effect.sync(() => program.exit())))

  readonly operate = Effect.fnUntraced({ self: this }, function*(this: Run) {
    const { servers } = this.#stage
    const draws = this.#draws
    const deployMs = draws.below(this.#plan.faultyMs)
    const outdated = [...servers.ids]
    while (!this.#stage.isOver || outdated.length > 0) {
      yield* Effect.sleep(draws.between(200, 2000))
      if (draws.happens(0.1)) this.#downUntilMs = this.#stage.nowMs + draws.between(1000, 15_000)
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
    this.#model.checkAllHandled()
    for (const id of stage.servers.running()) {
      const { keys = 0, version } = (yield* stage.servers.node(id).status).ownMachines?.[0] ?? {}
      if (keys > 0) stage.fail("keys expire in the end", `${id} has ${keys}`)
      if (version !== 2) stage.fail("the cluster switches to the new version", `${id} runs version ${version}`)
    }
    const client = yield* Effect.provide(Second.client, this.#clients(program))
    yield* Effect.catch(
      this.#pay(client, { order: "last", cents: 1 }),
      ({ message }) => Effect.sync(() => stage.fail("a working consumer blocks no command", message))
    )
  })
}

export const deliveries: Feature = {
  name: "deliveries",
  // The model knows one log, and a machine that runs alone has no store.
  without: ["Restore", "Recover", "CreateAnew", "Revoke", "FullStore"],
  node: { backlogBytesMax: 600, settings: { snapshotEntries: 30 } },
  start: (stage, draws, plan) => new Run(stage, draws, plan)
}
