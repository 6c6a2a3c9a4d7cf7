import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Struct from "effect/Struct"
import { deepStrictEqual } from "node:assert"
import * as Fs from "node:fs"
import { join } from "node:path"
import { withProgress } from "../../../src/domain/Pipeline.ts"
import * as Progress from "../../../src/domain/Progress.ts"
import { becomeLeader } from "../../../src/domain/RoleChange.ts"
import * as Turn from "../../../src/domain/Turn.ts"
import { adapt, type NodeStorage } from "../../../src/services/adapters/NodeStorage.ts"
import * as NodeTransport from "../../../src/services/adapters/NodeTransport.ts"
import * as SnapshotReceiver from "../../../src/services/node/snapshots/SnapshotReceiver.ts"
import * as SnapshotSender from "../../../src/services/node/snapshots/SnapshotSender.ts"
import { Counts } from "../../../src/services/observation/Measures.ts"
import { type Snapshot, Storage } from "../../../src/services/Storage.ts"
import type { PeerMessage } from "../../../src/services/Transport.ts"
import { initial } from "../../contracts/storage.ts"
import { node, repeat } from "../../domain/Given.ts"
import { latestOf, layerOf, Model } from "../../layers/storage/pages/model.ts"
import { memoryDirectory } from "../../layers/storageDirectory.ts"
import { flipped, observed, warningInto, writing } from "./decorators.ts"

type Decorator = (storage: Storage["Service"]) => Storage["Service"]

const open = Effect.fnUntraced(function*(decorate: Decorator) {
  const directory = yield* memoryDirectory
  const standard = Context.get(yield* Layer.build(layerOf(directory)), Storage)
  const storage = adapt(decorate(standard))
  yield* storage.recover(initial)
  const files = () =>
    Fs.readdirSync(directory).filter((name) => /^pages$|2-1\.snapshot$/.test(name))
      .map((name) => Fs.readFileSync(join(directory, name), "base64"))
  return { files, standard, storage }
})

/** Runs a sender and a receiver, and installs the snapshot. Returns the bytes of all pieces. */
const transfer = Effect.fnUntraced(function*(from: NodeStorage, to: NodeStorage) {
  const pieces: Array<Uint8Array> = []
  const deliver = (id: string, message: PeerMessage): void => {
    const note = NodeTransport.noteIn(message)
    if (note !== undefined) return id === "n2" ? receiver.onPageQuestion("n1", note) : sender.onPageAnswer("n2", note)
    if (message._tag === "InstallSnapshotResponse") sender.onResponse("n2", message)
    if (message._tag !== "InstallSnapshot") return
    pieces.push(message.bytes)
    receiver.onRequest("n1", message)
  }
  const transport = NodeTransport.adapt({
    send: (id, message) => Effect.sync(() => deliver(id, message)),
    reconfigure: () => Effect.void,
    inbound: () => Effect.void,
    contacts: Effect.succeed([])
  })
  // The clock stands still, so the sender must never pause.
  const settings = { snapshotChunkBytes: 4096, snapshotBytesPerSecondMax: 2 ** 30 }
  const leading = becomeLeader(node({ terms: repeat(1, 3), settings }), Turn.make(0))
  const needing = withProgress(leading, "n2", Progress.becomeSnapshot(Progress.initial(3, 0), 2))
  const received = yield* Deferred.make<Snapshot>()
  const parts = { transport, counts: new Counts(), renew: Effect.void, offer: () => {} }
  const sender = yield* SnapshotSender.make({ ...parts, storage: from, state: () => needing })
  const receiver = yield* SnapshotReceiver.make({
    ...parts,
    storage: to,
    state: () => node({ term: 1 }),
    offer: (event) => {
      if (event._tag === "SnapshotReceived") Deferred.doneUnsafe(received, Effect.succeed(event.snapshot))
    }
  })
  yield* sender.start("n2")
  const snapshot = yield* Effect.raceAllFirst([sender.run, receiver.run, Deferred.await(received)])
  yield* to.persist({ hardState: undefined, install: { snapshot, keepsLog: false }, entries: [] })
  return { snapshot, sent: Buffer.concat(pieces) }
})

/** Changes one of 16 pages, and brings a follower up to date. */
const catchUp = (decorate: Decorator) => {
  const warnings: Array<string> = []
  return Effect.gen(function*() {
    const leader = yield* open(decorate)
    const follower = yield* open(decorate)
    const model = new Model(16)
    yield* new Model(16).save(follower.standard)
    yield* model.save(leader.storage)
    model.set(3, "changed")
    model.reads = 0
    const whole = yield* model.save(leader.storage)
    const { sent, snapshot } = yield* transfer(leader.storage, follower.storage)
    assert.isTrue(whole.equals(yield* latestOf(follower.standard)))
    assert.strictEqual(snapshot.sizeBytes, whole.length)
    const lines = warnings.filter((line) => /decorator|damaged/.test(line))
    return { sent, whole, reads: model.reads, files: [...leader.files(), ...follower.files()], lines }
  }).pipe(Effect.scoped, warningInto(warnings))
}

describe("a decorator of the storage", () => {
  it.effect("changes nothing that is read, sent or stored if it observes any member", () =>
    Effect.gen(function*() {
      const plain = yield* catchUp(identity)
      assert.isBelow(plain.sent.length, 2 * 4096)
      assert.deepEqual([plain.reads, plain.files.length, plain.lines], [1, 4, []])
      for (const name of Object.keys((yield* open(identity)).standard)) {
        deepStrictEqual(yield* catchUp((storage) => observed(storage, [name])), plain, name)
      }
    }), { tags: "slow" })

  it.effect("gets no byte of a difference if it replaces write", () =>
    Effect.gen(function*() {
      const seen: Array<Uint8Array> = []
      const { lines, whole } = yield* catchUp(writing((bytes) => {
        seen.push(bytes)
        return bytes
      }))
      assert.isTrue(Buffer.concat(seen).equals(whole))
      assert.lengthOf(lines, 1)
      assert.include(lines[0], "write of receiveSnapshot")
    }))

  it.effect("can replace a method while the node runs", () =>
    Effect.gen(function*() {
      const { standard, storage } = yield* open(identity)
      for (const name of ["persist", "compact", "discardSnapshot", "saveSnapshot"] as const) {
        Object.assign(standard, { [name]: () => Effect.succeed(name) })
        const called: Effect.Effect<unknown> = Reflect.apply(storage[name], storage, [])
        assert.strictEqual(yield* called, name)
      }
    }))

  it.effect("can encrypt a transfer", () =>
    Effect.gen(function*() {
      const { lines, sent, whole } = yield* catchUp((storage) => ({
        ...writing(flipped)(storage),
        openSnapshot: Effect.map(
          storage.openSnapshot,
          (one) => one && { ...one, read: (offset, length) => Effect.map(one.read(offset, length), flipped) }
        )
      }))
      assert.isTrue(sent.equals(flipped(whole)))
      assert.include(lines[0], "read of openSnapshot")
    }))

  it.effect("causes one warning for each stream that it replaces", () =>
    Effect.gen(function*() {
      const { lines, reads } = yield* catchUp((storage) => ({
        ...storage,
        saveSnapshot: (of, content) => storage.saveSnapshot(of, Stream.map(content, identity)),
        openSnapshot: Effect.map(
          storage.openSnapshot,
          (one) => one && { ...one, content: Stream.map(one.content, identity) }
        )
      }))
      assert.strictEqual(reads, 16)
      assert.deepEqual(
        lines.map((line) => /content of (\w+)/.exec(line)?.[1]),
        ["saveSnapshot", "openSnapshot"]
      )
    }))

  it.effect("causes a warning if it copies only the public members", () =>
    Effect.gen(function*() {
      const { lines, sent, whole } = yield* catchUp((storage) => Struct.omit(storage, ["pages"]))
      assert.isTrue(sent.equals(whole))
      assert.include(lines[0], "...storage")
    }))
})
