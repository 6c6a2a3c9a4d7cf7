/**
 * Sends the same random requests to etcd and to Titan, and expects the same answers, errors and
 * events. `ETCD_SEEDS=100` runs more seeds.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { directory } from "../cli/titan.ts"
import { start } from "../server/etcd/etcdServer.ts"
import { text } from "../server/etcd/jsonCalls.ts"
import * as Sockets from "../server/etcd/webSockets.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as EtcdCluster from "./EtcdCluster.ts"
import { RandomRequests, type Request, Revision, type WatchRequest } from "./RandomRequests.ts"

interface Event {
  readonly type?: string
  readonly kv: { readonly key: string; readonly mod_revision: number; readonly version?: string }
  readonly prev_kv?: Event["kv"]
}

/** The fields of responses that the test itself reads. */
interface Answer {
  readonly header?: { readonly revision: string }
  readonly error?: unknown
  readonly result?: { readonly canceled?: boolean; readonly events?: ReadonlyArray<Event> }
}

const revisionFields: ReadonlySet<string> = new Set(["revision", "create_revision", "mod_revision", "compact_revision"])

const byText = (a: unknown, b: unknown): number => JSON.stringify(a).localeCompare(JSON.stringify(b))

/** One of the two servers. Its answers have the ordinal of a change in place of each revision. */
class Side {
  readonly #url: string
  readonly revisions: Array<number> = [1]

  constructor(url: string) {
    this.#url = url
  }

  encode(body: object): string {
    return JSON.stringify(
      body,
      (_, value: unknown) => value instanceof Revision ? (this.revisions[value.nth] ?? NaN) + value.plus : value
    )
  }

  /** Leaves out headers, and the order of sets. */
  #decode(json: string): Answer {
    return JSON.parse(json, (name, value: unknown) => {
      if (name === "header") return undefined
      if (name === "keys" || name === "leases") return (value as ReadonlyArray<unknown>).toSorted(byText)
      // The remaining time depends on the clock.
      if (name === "TTL" && json.includes("grantedTTL")) return Number(value) > 0
      return revisionFields.has(name) ? this.revisions.indexOf(Number(value)) : value
    }) as Answer
  }

  call({ body, path }: Request) {
    return Effect.promise(async (signal) => {
      const response = await fetch(`${this.#url}/v3/${path}`, { method: "POST", body: this.encode(body), signal })
      const json = await response.text()
      const revision = Number((JSON.parse(json) as Answer).header?.revision ?? 0)
      if (revision > (this.revisions.at(-1) ?? 0)) this.revisions.push(revision)
      return { status: response.status, nth: this.revisions.indexOf(revision), answer: this.#decode(json) }
    })
  }

  /**
   * Opens a watch. The result reads it up to the first event of a change from `nth` on, or to its
   * end.
   */
  watch(request: WatchRequest) {
    return Effect.gen({ self: this }, function*() {
      const socket = yield* Sockets.open(`${this.#url}/v3/watch`)
      socket.send(this.encode({ create_request: request }))
      const next = Effect.map(socket.take, (json) => this.#decode(json).result ?? assert.fail(json))
      const created = yield* next
      return Effect.fnUntraced(function*(nth: number) {
        const events: Array<Event> = []
        let last = created
        while (last.canceled !== true && (events.at(-1)?.kv.mod_revision ?? -1) < nth) {
          last = yield* next
          events.push(...last.events ?? [])
        }
        socket.close()
        return { created, events, ended: last.canceled === true ? last : undefined }
      })
    })
  }
}

/**
 * Leaves out the previous values of a key that one revision changes twice. Titan gives the value
 * before the event, and etcd 3.4.23 the one before the revision.
 */
const comparable = (events: ReadonlyArray<Event>, ofTitan: ReadonlyArray<Event>): ReadonlyArray<Event> =>
  events.map((event, i) => {
    const { kv, prev_kv: _, ...rest } = event
    return kv.version === "1" || ofTitan[i]?.prev_kv?.mod_revision === kv.mod_revision ? { kv, ...rest } : event
  })

type Reader = Effect.Success<ReturnType<Side["watch"]>>

const allKeys = { key: text("\0"), range_end: text("\0") }

/** Both servers. Each function asserts that they answer alike. */
const pairOf = (etcd: Side, titan: Side) => {
  const watches: Array<{ readonly request: WatchRequest; readonly readers: readonly [Reader, Reader] }> = []
  const latest = () => etcd.revisions.length - 1
  const call = Effect.fnUntraced(function*(request: Request) {
    const [expected, actual] = yield* Effect.all([etcd.call(request), titan.call(request)], { concurrency: 2 })
    assert.deepStrictEqual(actual, expected, `${request.path} ${etcd.encode(request.body)}`)
    return actual
  })
  /** Makes one more event for a watch, and returns its change. */
  const mark = Effect.fnUntraced(function*({ filters, key }: WatchRequest) {
    yield* call({ path: "kv/put", body: { key } })
    if (filters?.includes("NOPUT") === true) yield* call({ path: "kv/deleterange", body: { key } })
    return latest()
  })
  const watch = (request: WatchRequest) =>
    Effect.map(Effect.all([etcd.watch(request), titan.watch(request)]), (readers) => watches.push({ request, readers }))
  const endWatches = Effect.gen(function*() {
    for (const { readers, request } of watches.splice(0)) {
      const nth = yield* mark(request)
      const expected = yield* readers[0](nth)
      const actual = yield* readers[1](nth)
      assert.deepStrictEqual(
        { ...actual, events: comparable(actual.events, actual.events) },
        { ...expected, events: comparable(expected.events, actual.events) },
        `watch ${etcd.encode(request)}`
      )
    }
  })
  /** Returns the last event of each key in one change. */
  const eventsAt = Effect.fnUntraced(function*(side: Side, revision: Revision) {
    const read = yield* side.watch({ ...allKeys, start_revision: revision })
    const { ended, events } = yield* read(yield* mark(allKeys))
    const wanted = events.filter(({ kv }) => kv.mod_revision === revision.nth)
    return ended ?? new Map(wanted.map(({ kv, type = "PUT" }) => [kv.key, { kv, type }]))
  })
  /** After it, a watch of Titan from that revision must get what one of etcd got before it. */
  const compact = Effect.fnUntraced(function*(revision: Revision) {
    yield* endWatches
    const expected = revision.plus === 0 ? yield* eventsAt(etcd, revision) : undefined
    const { status } = yield* call({ path: "kv/compaction", body: { revision, physical: true } })
    if (status === 200) assert.deepStrictEqual(yield* eventsAt(titan, revision), expected)
    return status === 200
  })
  return { call, compact, endWatches, latest, watch }
}

/** Returns numbers from 0 to 1 that only depend on `seed`. */
const randomOf = (seed: number) => {
  let state = Math.imul(seed, 0x9e3779b9) | 1
  return (): number => {
    state ^= state << 13
    state ^= state >>> 17
    state ^= state << 5
    return (state >>> 0) / 2 ** 32
  }
}

const steps = 600

const compare = Effect.fnUntraced(function*(seed: number) {
  const { url } = yield* start()
  const [member] = yield* EtcdCluster.make(yield* directory, 1)
  const pair = pairOf(new Side(`http://${member?.endpoint}`), new Side(url))
  const history = { latest: 0, compacted: 0 }
  const random = new RandomRequests(randomOf(seed), history)
  let succeeded = 0
  for (let step = 0; step < steps; step++) {
    history.latest = pair.latest()
    const kind = random.below(100)
    if (kind < 6) yield* pair.watch(random.watch())
    else if (kind < 9) {
      const revision = random.anyRevision()
      // Titan does not record a compaction at the revision of the empty store, which deletes
      // nothing.
      if (revision.nth > 0 && (yield* pair.compact(revision))) history.compacted = revision.nth
    } else if ((yield* pair.call(random.call())).status === 200) succeeded++
  }
  yield* pair.endWatches
  yield* pair.call({ path: "kv/range", body: allKeys })
  assert.isAbove(succeeded, steps / 2)
  assert.isAbove(history.compacted, 0)
})

describeWith(["etcd"], "Titan and etcd", () => {
  for (let seed = 1; seed <= Number(process.env["ETCD_SEEDS"] ?? 4); seed++) {
    it.live(`answer random requests alike: seed ${seed}`, () => compare(seed), {
      tags: seed === 1 ? "slow" : "long/etcd",
      timeout: 180_000
    })
  }
})
