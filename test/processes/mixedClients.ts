/**
 * Clients of the latest release and of this version that use one cluster together: they write,
 * watch, share a lock, and run scheduled and queued jobs. No request may fail.
 */
import { assert } from "@effect/vitest"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { pathToFileURL } from "node:url"
import * as Current from "../../src/promise.ts"
import { latest, type Version } from "./releases.ts"

type Client = Current.TitanClient

/** Far above the time of a restart, so that a busy machine ends no request and no lease. */
const patienceMs = 60_000

const pauseMs = 20

/** Connects with the package of a version. A release's client lacks some of today's members. */
export const connectAs = async (
  { directory }: Version,
  options: Parameters<typeof Current.connect>[0]
): Promise<Client> => {
  const released: typeof Current = await import(pathToFileURL(join(directory, "dist/promise.js")).href)
  return released.connect(options)
}

/** A missing key gives an empty text. */
const textAt = async (client: Client, key: string): Promise<string> => (await client.get(key))?.text() ?? ""

const repeated = <A>(all: ReadonlyArray<A>): ReadonlyArray<A> => all.filter((one, i) => all.indexOf(one) !== i)

export class MixedClients {
  readonly #clients: ReadonlyArray<Client>
  readonly #prefix: string
  readonly #stopping = new AbortController()
  readonly #loops: Array<Promise<void>> = []
  readonly #failures: Array<string> = []
  /** The number of completed steps of each activity. */
  readonly #steps = new Map<string, number>()
  /** The revision of each acknowledged key. */
  readonly #written = new Map<string, number>()
  readonly #watched: Array<Array<readonly [string, number]>> = []
  readonly #tokens: Array<number> = []
  readonly #scheduled: Array<number> = []
  readonly #added: Array<string> = []
  readonly #worked: Array<string> = []
  #holders = 0

  private constructor(clients: ReadonlyArray<Client>, prefix: string) {
    this.#clients = clients
    this.#prefix = prefix
  }

  /** Starts the clients. All their names begin with `prefix`. */
  static async start(endpoints: ReadonlyArray<string>, prefix: string): Promise<MixedClients> {
    const options = { endpoints, deadlineMs: patienceMs }
    const old = await connectAs(latest, options)
    const current = Current.connect(options)
    const clients = new MixedClients([old, current], prefix)
    const { revision } = await old.put(prefix, "")
    for (const [name, client] of Object.entries({ old, current })) {
      clients.#write(name, client)
      clients.#coordinate(name, client, revision)
      clients.#useQueue(name, client)
    }
    return clients
  }

  #count(activity: string): void {
    this.#steps.set(activity, (this.#steps.get(activity) ?? 0) + 1)
  }

  /** Notes the failure of work that otherwise goes on until its client closes. */
  #keep(activity: string, work: Promise<unknown>): Promise<void> {
    return work.then(() => undefined, (error) => void this.#failures.push(`${activity}: ${String(error)}`))
  }

  #repeat(activity: string, step: (number: number) => Promise<unknown>): void {
    this.#steps.set(activity, 0)
    const loop = async () => {
      for (let number = 1; !this.#stopping.signal.aborted; number++) {
        await step(number)
        this.#count(activity)
        await sleep(pauseMs)
      }
    }
    this.#loops.push(this.#keep(activity, loop()))
  }

  #write(name: string, client: Client): void {
    this.#repeat(`${name} writes`, async (number) => {
      const key = `${this.#prefix}/keys/${name}-${number}`
      // A write that is applied twice breaks its own condition.
      this.#written.set(key, (await client.put(key, key, { ifRevision: 0 })).revision)
    })
  }

  #coordinate(name: string, client: Client, from: number): void {
    const seen: Array<readonly [string, number]> = []
    this.#watched.push(seen)
    const watch = async () => {
      for await (const { key, revision } of client.watch(`${this.#prefix}/keys/`, { from })) seen.push([key, revision])
    }
    void this.#keep(`${name} watches`, watch())
    const total = `${this.#prefix}/total`
    this.#repeat(`${name} locks`, () =>
      client.lock(this.#prefix, async ({ store, token }) => {
        assert.strictEqual(++this.#holders, 1, "holders of the lock")
        this.#tokens.push(token)
        await store.put(total, `${Number(await textAt(client, total)) + 1}`)
        this.#holders--
      }, { ttl: patienceMs }))
    const onTime = ({ at }: Current.ScheduledRun) => void this.#scheduled.push(at.getTime())
    void this.#keep(`${name} schedules`, client.cron.run(this.#prefix, "* * * * * *", onTime, { ttl: patienceMs }))
  }

  #useQueue(name: string, client: Client): void {
    // Each version works on the jobs that the other one adds, and on its own.
    const queue = client.queue<string>(this.#prefix)
    this.#repeat(`${name} adds jobs`, async (number) => {
      await queue.add(`${name}-${number}`)
      this.#added.push(`${name}-${number}`)
    })
    void this.#keep(
      `${name} works`,
      queue.work((job) => void this.#worked.push(job), { concurrency: 4, ttl: patienceMs })
    )
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    for (let waitedMs = 0;; waitedMs += pauseMs) {
      assert.deepStrictEqual(this.#failures, [])
      if (isDone()) return
      assert.isBelow(waitedMs, patienceMs, `milliseconds without ${what}`)
      await sleep(pauseMs)
    }
  }

  /** Waits until each client has completed some more steps of each activity. */
  async progress(): Promise<void> {
    for (const [activity, before] of new Map(this.#steps)) {
      await this.#until(`progress of "${activity}"`, () => (this.#steps.get(activity) ?? 0) >= before + 3)
    }
  }

  /** Ends all activities, and compares what the clients were told with the store. */
  async verify(): Promise<void> {
    this.#stopping.abort()
    await Promise.all(this.#loops)
    await this.#until("all changes", () => this.#watched.every(({ length }) => length >= this.#written.size))
    await this.#until("all jobs", () => this.#added.every((job) => this.#worked.includes(job)))
    const written = [...this.#written].toSorted(([, a], [, b]) => a - b)
    for (const client of this.#clients) assert.deepStrictEqual(await this.#stored(client), written)
    for (const seen of this.#watched) assert.deepStrictEqual(seen, written)
    assert.deepStrictEqual(this.#worked.toSorted(), this.#added.toSorted())
    await this.#until("scheduled runs", () => this.#scheduled.length > 1)
    assert.deepStrictEqual(repeated(this.#scheduled), [])
    assert.deepStrictEqual(this.#tokens, [...new Set(this.#tokens)].toSorted((a, b) => a - b))
    for (const client of this.#clients) {
      assert.strictEqual(await textAt(client, `${this.#prefix}/total`), `${this.#tokens.length}`)
    }
  }

  /** Returns the written keys with their revisions, in the order of their writes. */
  async #stored(client: Client): Promise<ReadonlyArray<readonly [string, number]>> {
    const found: Array<readonly [string, number]> = []
    for (let more = true; more;) {
      const after = found.at(-1)?.[0]
      const page = await client.list(`${this.#prefix}/keys/`, after === undefined ? {} : { after })
      for (const { key, revision } of page.items) found.push([key, revision])
      more = page.more
    }
    return found.toSorted(([, a], [, b]) => a - b)
  }

  async close(): Promise<void> {
    this.#stopping.abort()
    await Promise.all(this.#clients.map((client) => client.close()))
  }
}
