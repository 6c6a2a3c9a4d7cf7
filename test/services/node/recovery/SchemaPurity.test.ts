import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HashSet from "effect/HashSet"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import { KeyValueStore, RaftNode, StateMachine, StorageMemory, TransportMemory } from "../../../../src/index.ts"
import { NumberingAt } from "../../../../src/services/node/recovery/NewNumbering.ts"
import * as SchemaPurity from "../../../../src/services/node/recovery/SchemaPurity.ts"
import { IsPlanned } from "../../../../src/services/node/snapshots/FinalSnapshot.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { inCluster } from "../comparedCluster.ts"
import { serving } from "../ledger.ts"

class Seat extends Schema.Class<Seat>("Seat")({ n: Schema.Int }) {}
const Plain = Schema.Struct(Seat.fields)

const seats = (key: Schema.Codec<{ readonly n: number }>, command: Schema.Codec<number> = Schema.Int, version = 1) =>
  StateMachine.make({
    version,
    command,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Void,
    state: Schema.HashSet(key),
    initial: HashSet.empty(),
    apply: (all, n) => ({ state: HashSet.add(all, key.make({ n })), result: HashSet.size(all) + 1 }),
    respond: () => undefined
  })

/** The seats up to `lastClosed` have expired. */
const dated = (lastClosed: number) =>
  seats(Plain, Schema.Int.check(Schema.makeFilter((n) => Date.now() > 0 && n > lastClosed)))

const wrapped = (machine: ReturnType<typeof seats>): ReturnType<typeof seats> => ({
  ...machine,
  layer: Layer.effect(
    StateMachine.StateMachine,
    Effect.map(
      StateMachine.StateMachine,
      (inner) => StateMachine.StateMachine.of({ ...inner, apply: (commands) => inner.apply(commands) })
    )
  ).pipe(Layer.provide(machine.layer))
})

describe.each([undefined, "seats"])("a machine with the name %s", (name) => {
  /** Each call starts on the same disk, books a seat and crashes. It gives the count or refusal. */
  const server = () => {
    const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
    return (machine: ReturnType<typeof seats>, n: number) =>
      serving(
        StorageMemory.layer({ disk }),
        name === undefined ? machine.layer : KeyValueStore.layerWithMachines({ [name]: machine }),
        (client) => Effect.andThen(Effect.sleep(3000), Effect.map(machine.on(client, name).propose(n), String))
      ).pipe(Effect.provideService(IsPlanned, false), Effect.catch(({ message }) => Effect.succeed(message)))
  }

  it.effect(
    "is refused for classes as keys only while it is new",
    inCluster({ size: 1 }, function*() {
      const book = server()
      for (const n of [1, 2]) assert.match(yield* book(seats(Seat), n), /HashSet with the class Seat .*Schema\.Struct/)
      assert.strictEqual(yield* book(seats(Plain), 1), "1")
      assert.strictEqual(yield* book(seats(Seat), 2), "2")
    })
  )

  it.effect("starts with classes as keys on an empty disk that may replace a lost one", () =>
    Effect.gen(function*() {
      const log = yield* (yield* Storage).recover(ofVoters(["n1", "n2", "n3"]))
      assert.isTrue(yield* Effect.isSuccess(SchemaPurity.check(yield* StateMachine.StateMachine, log)))
    }).pipe(Effect.provide([
      StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) }),
      name === undefined ? seats(Seat).layer : KeyValueStore.layerWithMachines({ [name]: seats(Seat) })
    ])))

  it.effect("keeps a new cluster of three from beginning with classes as keys", () =>
    Effect.gen(function*() {
      const ids = ["n1", "n2", "n3"]
      const network = TransportMemory.makeNetwork({ seed: 1 })
      const nodes = yield* Effect.forEach(ids, (id) =>
        RaftNode.layer({ configuration: ofVoters(ids) }).pipe(
          Layer.provide([
            name === undefined ? seats(Seat).layer : KeyValueStore.layerWithMachines({ [name]: seats(Seat) }),
            TransportMemory.layer({ id, network }),
            StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: id }) })
          ]),
          Layer.build,
          Effect.map(Context.get(RaftNode.RaftNode))
        ))
      const first = yield* Effect.forkChild(Effect.flip(Effect.raceAllFirst(nodes.map(({ halted }) => halted))))
      yield* TestClock.adjust("5 seconds")
      assert.isDefined(first.pollUnsafe())
      assert.match((yield* Fiber.join(first)).message, /HashSet with the class Seat .*Schema\.Struct/)
      for (const node of nodes) assert.isBelow((yield* node.status).lastLogIndex, 10)
    }).pipe(Effect.provideService(NumberingAt, () => ({ firstTerm: 20, clockTermMin: 20, indicesPerTerm: 100 }))))

  it.effect(
    "does not switch to classes as keys",
    inCluster({ size: 1 }, function*() {
      const book = server()
      const emptying = (key: Parameters<typeof seats>[0]) =>
        StateMachine.upgrade(seats(Plain), seats(key, Schema.Int, 2), { state: () => HashSet.empty() })
      yield* book(seats(Plain), 1)
      assert.strictEqual(yield* book(emptying(Seat), 2), "2")
      assert.strictEqual(yield* book(emptying(Plain), 3), "1")
    })
  )

  it.effect(
    "starts with a command that a check of the clock refuses in a replay, and applies it",
    inCluster({ size: 1 }, function*() {
      const book = server()
      assert.strictEqual(yield* book(dated(0), 1), "1")
      assert.strictEqual(yield* book(dated(1), 2), "2")
    })
  )

  it.effect(
    "keeps such a command if it would be skipped, as behind a wrapper",
    inCluster({ size: 1 }, function*() {
      const book = server()
      assert.strictEqual(yield* book(wrapped(dated(0)), 1), "1")
      assert.match(yield* book(wrapped(dated(1)), 2), /would lose the command of entry \d+: its schema calls Date\.now/)
      assert.strictEqual(yield* book(wrapped(dated(0)), 2), "2")
    })
  )
})

it.effect("a running machine warns of a committed command that its schema refuses", () => {
  const lines: Array<unknown> = []
  return Effect.gen(function*() {
    const { apply } = yield* StateMachine.StateMachine
    yield* apply([{ index: 1, term: 1, command: StateMachine.codec(Schema.Int).encode(1) }])
    assert.include(lines.join(), "refuses a committed command")
  }).pipe(Effect.provide([dated(1).layer, Logger.layer([Logger.make(({ message }) => lines.push(message))])]))
})
