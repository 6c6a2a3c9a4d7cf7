/**
 * Upgrades clusters and data directories from the release without feature levels, and tests what
 * only that upgrade has: watches and the history begin with it.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { join } from "node:path"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, current, programOf, withoutLevels } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const { isReady, levels, reachLevel, titan } = VersionedCluster

type Store = KeyValueClient.Service

const storeOf = (endpoints: ReadonlyArray<string>, deadlineMs: number) =>
  Effect.map(
    Layer.build(
      KeyValueClient.KeyValueClient.layer.pipe(Layer.provide(RaftClientHttp.layer({ endpoints, deadlineMs })))
    ),
    (context) => Context.get(context, KeyValueClient.KeyValueClient)
  )

const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes)

/**
 * Writes a new key every few milliseconds. `progress` waits for further writes to succeed, and
 * `stop` returns the keys of all that did.
 */
const load = Effect.fnUntraced(function*(urls: ReadonlyArray<string>) {
  const acknowledged: Array<string> = []
  let count = 0
  const write = Effect.promise(async () => {
    const key = `key-${count++}`
    const response = await fetch(`${urls[count % urls.length]}/v1/kv/${key}`, { method: "PUT", body: key })
      .catch(() => undefined)
    if (response?.ok === true) acknowledged.push(key)
  })
  // An interruption waits for the last answer.
  const fiber = yield* Effect.forkScoped(Effect.forever(Effect.delay(Effect.uninterruptible(write), 5)))
  const progress = (writes: number) =>
    Effect.suspend(() => {
      const goal = acknowledged.length + writes
      return Effect.repeat(Effect.sleep(5), { while: () => acknowledged.length < goal })
    })
  return { progress, stop: Effect.as(Fiber.interrupt(fiber), acknowledged) }
})

const lastKey = "key-last"

/**
 * Watches the keys of the load up to `lastKey`, as a program would that starts during the upgrade:
 * it tries again while all servers that it can reach are too old.
 */
const follow = Effect.fnUntraced(function*(store: Store) {
  const started = Deferred.makeUnsafe<void>()
  const fiber = yield* store.watchRevisions("key-").pipe(
    Stream.tap(() => Deferred.succeed(started, undefined)),
    Stream.takeUntil(({ changes }) => changes.some(({ key }) => key === lastKey)),
    Stream.runCollect,
    Effect.retry({
      schedule: Schedule.spaced("100 millis"),
      while: (error) => error._tag === "SubscriptionFailed" && error.reason === "Unsupported"
    }),
    Effect.forkScoped
  )
  return {
    started: Effect.raceFirst(Deferred.await(started), Fiber.join(fiber)),
    delivered: Fiber.join(fiber)
  }
})

/** A watch that does not wait for the end of the upgrade must tell the user about it. */
const assertRefused = Effect.fnUntraced(function*(impatient: Store) {
  const error = yield* Effect.flip(Stream.runDrain(impatient.watch("key-")))
  assert.strictEqual(error._tag, "SubscriptionFailed")
  assert.match(error.message, /upgrade it|until all its servers are upgraded/)
})

/** Compares what a watch has delivered with the store, in which each key was written once. */
const assertComplete = Effect.fnUntraced(function*(
  store: Store,
  [start, ...groups]: ReadonlyArray<KeyValueClient.Changes>
) {
  assert.deepStrictEqual(start?.changes, [])
  const after = start?.revision ?? 0
  const entries = yield* Stream.runCollect(store.scan("key-"))
  const expected = entries.filter(({ revision }) => revision > after).toSorted((a, b) => a.revision - b.revision)
  const delivered = groups.flatMap(({ changes }) => changes)
  assert.deepStrictEqual(
    delivered.map(({ key, revision }) => [key, revision]),
    expected.map(({ key, revision }) => [key, revision])
  )
  assert.isAbove(delivered.length, 10)
})

describeWith(["the git history", "Node 24"], "three servers that are upgraded one by one", () => {
  it.live(
    "keep every write, and then serve the watches that were opened meanwhile",
    () =>
      Effect.gen(function*() {
        yield* build(withoutLevels)
        const cluster = yield* VersionedCluster.make([withoutLevels, withoutLevels, withoutLevels])
        const { urls } = cluster
        const store = yield* storeOf(urls, 100_000)
        const impatient = yield* storeOf(urls, 2000)
        yield* store.put("old", "1")
        const old = yield* store.put("old", "2")
        const writes = yield* load(urls)

        const leader = yield* cluster.leader
        const order = [leader, ...[0, 1, 2].filter((i) => i !== leader)]
        const watches = []
        for (const i of order) {
          assert.deepStrictEqual(yield* levels(urls), [0, 0, 0])
          yield* assertRefused(impatient)
          watches.push(yield* follow(store))
          yield* cluster.restart(i, current)
          yield* writes.progress(30)
        }
        yield* reachLevel(urls, current.level)
        for (const { started } of watches) yield* started

        // Each of the watches began at another server, so one of them must move.
        yield* cluster.restart(0, current)
        yield* writes.progress(20)
        const acknowledged = yield* writes.stop
        yield* store.put(lastKey, "")
        for (const { delivered } of watches) yield* assertComplete(store, yield* delivered)

        const kept = new Map(
          (yield* Stream.runCollect(store.scan("key-"))).map(({ key, value }) => [key, textOf(value)])
        )
        assert.isAbove(acknowledged.length, 100)
        assert.deepStrictEqual(acknowledged.filter((key) => kept.get(key) !== key), [])

        // The history begins with the new level.
        const { revision } = old
        const [found] = (yield* store.range({ key: "old" })).items
        assert.deepInclude(found, { revision, createRevision: revision, version: 2 })
        const missed = yield* Effect.flip(Stream.runDrain(store.watch("old", { from: revision })))
        assert.strictEqual(missed._tag, "Compacted")
        yield* store.put("old", "3")
        const [changed] = (yield* store.range({ key: "old" })).items
        assert.deepInclude(changed, { createRevision: revision, version: 3 })
      }).pipe(Effect.scoped),
    { timeout: 180_000 }
  )
})

/** Sends a write of a session and returns its revision, which is the same if it is sent again. */
const putInSession = (url: string, session: string, key: string) =>
  Effect.tryPromise(async () => {
    const headers = { "titan-session": session, "titan-sequence": "1" }
    const response = await fetch(`${url}/v1/kv/${key}`, { method: "PUT", body: key, headers })
    if (!response.ok) throw new Error(await response.text())
    return (JSON.parse(await response.text()) as { readonly revision: number }).revision
  })

const openSession = (url: string) =>
  Effect.tryPromise(async () => {
    const response = await fetch(`${url}/v1/sessions`, { method: "POST" })
    return String((JSON.parse(await response.text()) as { readonly session: unknown }).session)
  })

describeWith(["the git history", "Node 24"], "the data directory and the backup of the first release", () => {
  it.live("keep all keys and sessions, and then belong to this version", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const peer = ["--peer", `n1=${url}`]
      const argsOf = (directory: string) => ["serve", "--id", "n1", "--data-dir", join(root, directory), ...peer]
      const serve = Effect.fnUntraced(function*(directory: string, program?: string) {
        const server = yield* Titan.start(argsOf(directory), program === undefined ? {} : { program })
        yield* server.printed(isReady)
        return { stop: Effect.andThen(Effect.sync(() => server.process.kill("SIGTERM")), server.ended) }
      })
      const store = yield* storeOf([url], 20_000)
      yield* build(withoutLevels)
      const earlier = programOf(withoutLevels)
      const old = yield* serve("data", earlier)
      yield* store.put("replaced", "1")
      yield* store.put("replaced", "2")
      yield* store.put("deleted", "1")
      yield* store.delete("deleted")
      const sessions = [yield* openSession(url), yield* openSession(url)] as const
      const inSnapshot = yield* putInSession(url, sessions[0], "in-snapshot")
      yield* titan("snapshot", "take", "--endpoint", url)
      const inLog = yield* putInSession(url, sessions[1], "in-log")
      const backup = join(root, "before.snapshot")
      yield* titan("snapshot", "save", backup, "--endpoint", url)
      const { items, revision } = yield* store.list()
      assert.deepStrictEqual(items.map(({ key }) => key), ["in-log", "in-snapshot", "replaced"])
      yield* old.stop

      const assertKept = Effect.gen(function*() {
        assert.deepStrictEqual(yield* store.list(), { items, revision, more: false })
        yield* reachLevel([url], current.level)
        const entries = (yield* store.range("")).items
        assert.deepStrictEqual(entries.map((entry) => entry.createRevision), items.map((item) => item.revision))
        assert.isAbove((yield* store.put("new", "1")).revision, revision)
      })
      const upgraded = yield* serve("data")
      assert.strictEqual(yield* putInSession(url, sessions[0], "in-snapshot"), inSnapshot)
      assert.strictEqual(yield* putInSession(url, sessions[1], "in-log"), inLog)
      yield* assertKept
      yield* upgraded.stop
      const refused = yield* Titan.run(argsOf("data"), { program: earlier })
      assert.strictEqual(refused.code, 1)
      assert.match(refused.stdout + refused.stderr, /has format version \d|supports only level 0/)

      yield* titan("snapshot", "restore", backup, "--id", "n1", "--data-dir", join(root, "restored"), ...peer)
      yield* serve("restored")
      yield* assertKept
      // A restored cluster has another timeline, in which these sessions were not opened.
      const expired = yield* Effect.flip(putInSession(url, sessions[0], "in-snapshot"))
      assert.match(String(expired.cause), /SessionExpired/)
    }).pipe(Effect.scoped), 180_000)
})
