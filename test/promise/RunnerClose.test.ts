/**
 * Tests how clients without Effect close while work runs, with a server on loopback.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import type { HeldLock, TitanClient } from "../../src/promise.ts"
import { latch, withClients } from "../features/coordination/promiseClients.ts"

const failure = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(() => assert.fail("it has succeeded"), (error: unknown) => error)

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener("abort", () => resolve(signal.reason)))

/** Begins work under a lock. Resolves when it runs. */
const begin = <A>(titan: TitanClient, work: (lock: HeldLock) => Promise<A>) =>
  new Promise<{ readonly ended: Promise<A> }>((resolve) => {
    const ended: Promise<A> = titan.lock("report", (lock) => {
      resolve({ ended })
      return work(lock)
    })
  })

describe("close with finishWithin", () => {
  it.live("lets running work finish with all that it needs, and accepts no other work", () =>
    withClients(async (one, other) => {
      const { ended } = await begin(one, async ({ store }) => {
        await aborted(one.closing)
        await store.put("a", "1")
        return one.lock("inner", async () => (await one.put("b", "2")).revision)
      })
      const closing = one.close({ finishWithin: "1 minute" })
      assert.deepInclude(await failure(one.lock("new", () => 1)), { _tag: "Closed", outcome: "not-applied" })
      assert.deepInclude(await failure(one.elect("new", () => 1)), { _tag: "Closed", outcome: "not-applied" })
      assert.isAbove(await ended, 0)
      await closing
      assert.deepInclude(await failure(one.get("a")), { _tag: "Closed", outcome: "not-applied" })
      assert.isDefined(await other.get("b"))
      assert.deepStrictEqual(await other.tryLock("report", () => "free"), { hasRun: true, result: "free" })
    }))

  it.live("also takes the time alone, as text", () =>
    withClients(async (one) => {
      const { ended } = await begin(one, async ({ store }) => {
        await aborted(one.closing)
        return (await store.put("a", "1")).revision
      })
      await one.close("1min" as never)
      assert.isAbove(await ended, 0)
    }))

  it.live("ends the wait for work that has not begun", () =>
    withClients(async (one, other) => {
      const holding = await begin(other, () => aborted(other.closing))
      const waiting = failure(one.lock("report", () => assert.fail("the client is closed")))
      while ((await other.lockStatus("report")).waiters.length === 0) await one.get("a")
      await one.close({ finishWithin: "1 hour" })
      assert.deepInclude(await waiting, { _tag: "Closed" })
      await other.close({ finishWithin: "1 hour" })
      await holding.ended
    }))

  it.live("rejects work that nobody awaits without an unhandled rejection", () =>
    withClients(async (one, other) => {
      // The tests fail at any unhandled rejection.
      await begin(one, ({ signal }) => aborted(signal))
      void other.elect("report", () => 1)
      await other.get("a")
      await Promise.all([one.close(), other.close()])
      void one.elect("report", () => 1)
      await new Promise(setImmediate)
    }))

  it.live("aborts work when its time is over, or a later call gives it less", () =>
    withClients(async (one, other) => {
      const work = ({ signal }: HeldLock) => aborted(signal)
      const first = failure((await begin(one, work)).ended)
      const slow = one.close({ finishWithin: "1 hour" })
      await one.close({ finishWithin: 1 })
      assert.deepInclude(await first, { _tag: "Closed", outcome: "unknown" })
      await slow
      const second = failure((await begin(other, work)).ended)
      const waiting = other.close({ finishWithin: "1 hour" })
      await other.close()
      assert.deepInclude(await second, { _tag: "Closed", outcome: "unknown" })
      await waiting
    }))

  it.live("ends workers that other work has begun", () =>
    withClients(async (one) => {
      const electing = new Promise<void>((resolve, reject) => {
        const lead = () => {
          resolve()
          return one.queue("emails").work(() => {})
        }
        one.elect("sender", lead).catch(reject)
      })
      await electing
      await one.close({ finishWithin: "1 hour" })
    }))

  it.live("aborts the signal of a leader at once, and lets it lead until its work has ended", () =>
    withClients(async (one, other) => {
      const leads = latch()
      const elected = one.elect("sender", async ({ signal, store }) => {
        leads.resolve()
        assert.deepInclude(await aborted(signal), { _tag: "Closed" })
        await store.put("cursor", "7")
        return other.leader("sender")
      }, { label: "one" })
      await leads.promise
      await one.close({ finishWithin: "1 hour" })
      assert.deepInclude(await elected, { label: "one" })
      assert.isUndefined(await other.leader("sender"))
    }))

  it.live("turns the error with which a leader answers its signal into Closed", () =>
    withClients(async (one) => {
      const leads = latch()
      const elected = one.elect("sender", ({ signal }) => {
        leads.resolve()
        return sleep(3_600_000, undefined, { signal })
      })
      await leads.promise
      // The rejection has no handler yet, and the tests fail at any unhandled one.
      await one.close({ finishWithin: "1 hour" })
      assert.nestedInclude(await failure(elected), { _tag: "Closed", outcome: "unknown", "cause.name": "AbortError" })
    }))

  it.live("lets the job of a worker finish that a leader has begun with its signal", () =>
    withClients(async (one, other) => {
      const runs = latch()
      // A job that listens for closing itself would count as interrupted.
      const closing = aborted(one.closing)
      const perform = async (_: unknown, job: { readonly signal: AbortSignal }) => {
        runs.resolve()
        await closing
        await one.put("a", "1")
        return job.signal.aborted ? "aborted" : "finished"
      }
      void one.elect("sender", ({ signal }) => one.queue("emails").work(perform, { signal }))
      const { id } = await other.queue("emails").add("ada", { keep: "1h" })
      await runs.promise
      await one.close({ finishWithin: "1 hour" })
      assert.deepInclude(await other.queue("emails").get(id), { state: "completed", result: "finished" })
    }))

  it.live("ends the wait at a barrier, and in an election that other work has entered", () =>
    withClients(async (one, other) => {
      await new Promise((leads) => void other.elect("sender", ({ signal }) => Promise.all([aborted(signal), leads(0)])))
      const { ended } = await begin(one, () => one.elect("sender", () => assert.fail("the other client leads")))
      const waits = [failure(ended), failure(one.barrier("start", 2))]
      await one.put("a", "1")
      await one.close({ finishWithin: "1 hour" })
      for (const error of await Promise.all(waits)) assert.deepInclude(error, { _tag: "Closed" })
    }))

  it.live("does not wait for work that ignores its signal, or for a lock that is never released", () =>
    withClients(async (one, other) => {
      const { ended } = await begin(one, () => new Promise(() => {}))
      const lock = await one.acquire("import")
      await one.close()
      assert.deepInclude(await failure(ended), { _tag: "Closed", outcome: "unknown" })
      assert.isTrue(lock.signal.aborted)
      await lock.release()
      assert.deepStrictEqual(await other.tryLock(["report", "import"], () => "free"), { hasRun: true, result: "free" })
    }))

  it.live("refuses a value that is no time, and ignores what a caller of callbacks passes", () =>
    withClients(async (one) => {
      const close: (options: unknown) => Promise<void> = one.close as never
      assert.match(String(await failure(close({ finishWithin: "soon" }))), /finishWithin must be a duration/)
      assert.match(String(await failure(close({ finishWithin: 1, force: true }))), /no option "force"/)
      assert.match(String(await failure(close({ finishwithin: 1 }))), /no option "finishwithin"/)
      assert.match(String(await failure(close({ finishWithin: Number.NaN }))), /finishWithin must be a duration/)
      await one.put("a", "still open")
      await close("SIGTERM")
      assert.deepInclude(await failure(one.get("a")), { _tag: "Closed" })
    }))
})
