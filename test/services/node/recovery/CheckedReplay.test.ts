import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { execSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, rmSync, truncateSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { KeyValueStore, StateMachine, StorageFile, StorageMemory } from "../../../../src/index.ts"
import type { OwnStorage } from "../../../../src/services/adapters/OwnLayers.ts"
import { engine, type Note, notes } from "../../../../src/services/node/checksums/Checksums.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import { IsPlanned } from "../../../../src/services/node/snapshots/FinalSnapshot.ts"
import { Storage, StorageError } from "../../../../src/services/Storage.ts"
import { counter, original } from "../../../fixtures/machine.ts"
import { inCluster } from "../comparedCluster.ts"
import { ledger, type Rules, serving, widerState } from "../ledger.ts"
import { FakeHeap } from "../memory/fakeHeap.ts"

const decorating = (change: (storage: Storage["Service"]) => Partial<Storage["Service"]>) =>
  Layer.effect(Storage, Effect.map(Storage, (storage) => ({ ...storage, ...change(storage) })))

/** Gives disks in memory a place for checksums. */
const notingIn = (files: Map<string, Uint8Array>) =>
  decorating(({ identity: { nodeId } }) => ({
    checksumNotes: {
      path: nodeId,
      read: Effect.sync(() => files.get(nodeId)),
      write: (bytes) => Effect.sync(() => void files.set(nodeId, bytes))
    }
  }))

const noSnapshots = decorating(() => ({
  saveSnapshot: () => Effect.fail(new StorageError({ reason: "DiskFull", path: "memory", message: "no room" }))
}))

interface Program extends Rules {
  readonly next?: Rules
}

const machineOf = ({ next, ...rules }: Program) =>
  next === undefined ? ledger(rules) : StateMachine.upgrade(ledger(rules), ledger(next), {})

/** Lets simulated time pass. */
const simulated = (test: () => Effect.fn.Return<void, unknown>) => inCluster({ size: 1 }, test)

it.effect(
  "after a crash, a field of a result may be undefined instead of absent, but may have no value",
  simulated(function*() {
    const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
    const storage = Layer.provide(notingIn(new Map()), StorageMemory.layer({ disk }))
    const restart = (result: { readonly note?: string | undefined }) => {
      const machine = StateMachine.make({
        command: Schema.Int,
        result: Schema.Struct({ note: Schema.optional(Schema.String) }),
        query: Schema.Void,
        answer: Schema.Int,
        state: Schema.Int,
        initial: 0,
        apply: (sum, add) => ({ state: sum + add, result }),
        respond: (sum) => sum
      })
      return serving(storage, machine.layer, (client) =>
        Effect.gen(function*() {
          yield* Effect.sleep(3000)
          yield* machine.on(client).propose(1)
          yield* Effect.sleep(3000)
          return String(yield* machine.on(client).read())
        })).pipe(Effect.provideService(IsPlanned, false), Effect.catch(({ message }) => Effect.succeed(message)))
    }
    yield* restart({})
    assert.match(yield* restart({ note: "" }), /computes different results/)
    assert.strictEqual(yield* restart({ note: undefined }), "2")
  })
)

it.effect(
  "a start that applies a long log says so",
  simulated(function*() {
    const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
    const storage = Layer.provide(notingIn(new Map()), StorageMemory.layer({ disk }))
    const machine = ledger()
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    const run = (count: number) =>
      serving(storage, machine.layer, (client) => {
        const commands = Effect.replicateEffect(machine.on(client).propose(1), count, { concurrency: 100 })
        return Effect.all([Effect.sleep(3000), commands, Effect.sleep(3000)])
      }, [logger]).pipe(Effect.provideService(IsPlanned, false))
    yield* Effect.all([run(1), run(1000)])
    assert.notInclude(lines, "applying the log since the last snapshot")
    yield* run(0)
    assert.include(lines, "applying the log since the last snapshot")
  })
)

describe.each([undefined, "ledger"])("after a crash of a machine with the name %s", (name) => {
  const layerOf = (rules: Program) =>
    name === undefined ? machineOf(rules).layer : KeyValueStore.layerWithMachines({ [name]: machineOf(rules) })

  /** Applies the steps, and crashes. `restart` returns the balance or the refusal. */
  const crashed = Effect.fnUntraced(function*(steps: ReadonlyArray<number | "snapshot">) {
    const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
    const files = new Map<string, Uint8Array>()
    const noting = Layer.provide(notingIn(files), StorageMemory.layer({ disk }))
    const storage = steps.includes("snapshot") ? noting : Layer.provide(noSnapshots, noting)
    const restart = (rules: Program, further: typeof steps = []) =>
      serving(storage, layerOf(rules), (client) =>
        Effect.gen(function*() {
          const account = machineOf(rules).on(client, name)
          for (const step of further) {
            if (step === "snapshot") yield* client.takeSnapshots
            else yield* Effect.ignore(account.propose(step))
          }
          yield* Effect.sleep(3000)
          return String(yield* account.read())
        })).pipe(Effect.provideService(IsPlanned, false), Effect.catch(({ message }) => Effect.succeed(message)))
    yield* restart({}, steps)
    const edit = (change: (note: Note) => Partial<Note>): void => {
      const note = notes.decode(files.get("n1") ?? assert.fail("no note"))
      files.set("n1", notes.encode({ ...note, ...change(note) }))
    }
    const image = () => JSON.stringify([disk, ...files])
    return { restart, edit, image, files }
  })

  it.effect(
    "another state or result is refused, and nothing changes",
    simulated(function*() {
      const { image, restart } = yield* crashed([100, "snapshot", 30])
      const before = image()
      assert.match(yield* restart({ fee: 1 }), /computes a different state .*next version/)
      assert.match(yield* restart({ receipt: "paid", state: widerState }), /computes different results/)
      assert.strictEqual(image(), before)
      assert.strictEqual(yield* restart({}, [5]), "135")
      assert.match(yield* restart({ fee: 1 }), /computes a different state/)
    })
  )

  it.effect(
    "a command that failed must fail again, with any text",
    simulated(function*() {
      const { restart } = yield* crashed([100, 0, 30])
      assert.strictEqual(yield* restart({ error: "other words" }), "130")
      assert.match(yield* restart({ error: null }), /computes different results/)
    })
  )

  it.effect(
    "the same rule starts as an upgrade, and a replay passes its switch",
    simulated(function*() {
      const { restart } = yield* crashed([100])
      assert.strictEqual(yield* restart({ next: { fee: 1 } }), "100")
      assert.strictEqual(yield* restart({ next: { fee: 1 } }, [10]), "109")
      assert.match(yield* restart({ next: { fee: 2 } }), /computes a different state/)
      assert.strictEqual(yield* restart({ next: { fee: 1 } }), "109")
    })
  )

  it.effect(
    "a refusal names the versions of Effect only if they differ",
    simulated(function*() {
      const { edit, restart } = yield* crashed([100])
      assert.notInclude(yield* restart({ fee: 1 }), "Effect")
      edit(() => ({ runtime: "Effect 4.0.0" }))
      assert.include(yield* restart({ fee: 1 }), "it had Effect 4.0.0, and has Effect 4.")
    })
  )

  it.effect(
    "wider schemas are no difference",
    simulated(function*() {
      const { restart } = yield* crashed([100, 30])
      assert.strictEqual(yield* restart({ result: Schema.NullOr(Schema.String), state: widerState }), "130")
    })
  )

  it.effect(
    "a note from another Node, log or snapshot refuses nothing",
    simulated(function*() {
      const changes: ReadonlyArray<(note: Note) => Partial<Note>> = [
        () => ({ engine: "1.0" }),
        ({ last }) => ({ last: { ...last, term: last.term + 1 } }),
        ({ last }) => ({ last: { ...last, index: last.index + 100 } }),
        ({ results }) => ({ results: results.map(({ after, checksums }) => ({ after: after - 1, checksums })) })
      ]
      for (const change of changes) {
        const { edit, restart } = yield* crashed([100])
        edit(change)
        assert.strictEqual(yield* restart({ fee: 1 }), "99")
        assert.strictEqual(yield* restart({ fee: 1 }), "99")
      }
    })
  )

  const files = new Map<string, Uint8Array>()
  const storage: OwnStorage<StorageError> = (_, standard) => Layer.provide(notingIn(files), standard)
  const settings = { snapshotEntries: 7, snapshotGrowthPercent: 0, logTailEntriesMax: 0 }
  it.effect(
    "servers start between taken and received snapshots",
    inCluster({ stateMachine: layerOf({}), storage, settings }, function*(cluster) {
      const account = ledger().on(cluster.client, name)
      for (let round = 0; round < 12; round++) {
        const id = cluster.ids[round % 3] ?? ""
        yield* cluster.crash(id)
        for (let i = 0; i < round; i++) yield* account.propose(1)
        yield* cluster.restart(id)
        yield* Effect.sleep(round % 4 * 700)
      }
      assert.strictEqual(yield* account.read(), 66)
      assert.strictEqual(files.size, 3)
    })
  )
})

describe("the checksums of an unchanged program", () => {
  const storageWith = (files: Map<string, Uint8Array>) => {
    const disk = StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
    return Layer.provide(notingIn(files), StorageMemory.layer({ disk }))
  }

  it.effect(
    "agree for results that come from a restored state",
    simulated(function*() {
      const Order = Schema.Struct({
        note: Schema.optional(Schema.String),
        isPaid: Schema.Boolean.pipe(Schema.withDecodingDefaultKey(Effect.succeed(false))),
        counts: Schema.Record(Schema.String, Schema.Number),
        prices: Schema.HashMap(Schema.String, Schema.Int),
        tags: Schema.ReadonlySet(Schema.String),
        extra: Schema.Unknown
      })
      const order: typeof Order.Type = {
        extra: { z: 1, a: [null] },
        tags: new Set("zma"),
        prices: HashMap.fromIterable(Array.from({ length: 200 }, (_, i) => [`item ${i}`, i])),
        counts: { z: -0, a: Number.NaN },
        isPaid: false,
        note: undefined
      }
      const shop = StateMachine.reducer({
        command: Schema.Int,
        state: Schema.Array(Order),
        initial: [],
        apply: (orders) => [...orders, order]
      })
      const storage = storageWith(new Map())
      yield* serving(storage, shop.layer, (client) => {
        const add = shop.on(client).propose(1)
        return Effect.all([add, client.takeSnapshots, add, Effect.sleep(3000)])
      }).pipe(Effect.provideService(IsPlanned, false))
      assert.lengthOf(yield* serving(storage, shop.layer, (client) => shop.on(client).read()), 2)
    })
  )

  it.effect(
    "cover a state beside the program's cache",
    simulated(function*() {
      const texts = StateMachine.reducer({
        command: Schema.Int,
        state: Schema.String,
        initial: "",
        apply: (_, length) => "x".repeat(length)
      })
      const heap = new FakeHeap()
      const files = new Map<string, Uint8Array>()
      const hashed = yield* serving(
        storageWith(files),
        texts.layer,
        (client) =>
          Effect.forEach([10, 180_000, 20], (length) =>
            Effect.gen(function*() {
              // The state is measured after the first command.
              for (let i = 0; i < 3; i++) {
                yield* texts.on(client).propose(length)
                heap.collect(500_000 + length)
                yield* Effect.sleep(10_000)
              }
              const { last, states } = notes.decode(files.get("n1") ?? assert.fail("no note"))
              return states.index === last.index
            }))
      ).pipe(Effect.provideService(HeapSource, () => Effect.succeed(heap)))
      assert.deepStrictEqual(hashed, [true, true, true])
    })
  )

  it.effect(
    "follow without another command after memory has run short",
    simulated(function*() {
      const heap = new FakeHeap()
      const files = new Map<string, Uint8Array>()
      const isHashed = Effect.sync(() => {
        const { last, states } = notes.decode(files.get("n1") ?? assert.fail("no note"))
        return states.index === last.index
      })
      yield* serving(storageWith(files), ledger({}).layer, (client) =>
        Effect.gen(function*() {
          yield* Effect.replicateEffect(ledger({}).on(client).propose(1), 2)
          heap.isExhausted = true
          assert.isFalse(yield* Effect.delay(isHashed, 3000))
          heap.isExhausted = false
          yield* TestClock.adjust(60_000)
          assert.isTrue(yield* isHashed)
        })).pipe(Effect.provideService(HeapSource, () => Effect.succeed(heap)))
    })
  )
})

describe("a directory with checksums of format 1", () => {
  const copy = Effect.acquireRelease(
    Effect.sync(() => {
      const directory = mkdtempSync(join(tmpdir(), "titan's data "))
      cpSync(join(import.meta.dirname, "../../../fixtures/checksums-1"), directory, { recursive: true })
      return directory
    }),
    (directory) => Effect.sync(() => rmSync(directory, { recursive: true }))
  )
  const ofThisNode = decorating(({ checksumNotes = assert.fail("no notes") }) => ({
    checksumNotes: {
      ...checksumNotes,
      read: Effect.map(
        checksumNotes.read,
        (bytes) => bytes && notes.encode({ ...notes.decode(bytes), engine: engine() })
      )
    }
  }))
  const totalIn = (directory: string, factor: number) => {
    const machine = counter(original, 100, factor)
    const files = StorageFile.layer({ directory, clusterId: "golden", nodeId: "n1", segmentBytes: 5120 })
    return serving(Layer.provide(ofThisNode, files), machine.layer, (client) => machine.on(client).read())
  }

  it.live("opens with the same rule", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* totalIn(yield* copy, 1), 142)
    }))

  it.live("opens with another rule only after the command in the refusal", () =>
    Effect.gen(function*() {
      const directory = yield* copy
      const before = readFileSync(join(directory, "checksums"))
      const { message } = yield* Effect.flip(totalIn(directory, 2))
      assert.deepStrictEqual(readFileSync(join(directory, "checksums")), before)
      execSync(/: (rm .*)$/.exec(message)?.[1] ?? assert.fail(message))
      assert.strictEqual(yield* totalIn(directory, 2), 184)
    }))

  it.live("opens if the note is torn", () =>
    Effect.gen(function*() {
      const directory = yield* copy
      truncateSync(join(directory, "checksums"), 100)
      assert.strictEqual(yield* totalIn(directory, 1), 142)
    }))
})
