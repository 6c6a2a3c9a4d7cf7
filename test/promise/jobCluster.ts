/** Starts servers in simulated time, for tests of jobs with promises. */
import { onTestFinished } from "vitest"
import { serveInMemory } from "../../src/promise.ts"

export const start = async (options: Parameters<typeof serveInMemory>[0] = {}) => {
  const titan = await serveInMemory({ seed: 1, size: 1, log: () => {}, ...options })
  onTestFinished(() => titan.close())
  /** Returns the keys of queues and flows, apart from those of workers. */
  const leftKeys = async () => {
    await titan.clock.advance("2 seconds")
    const { items } = await titan.range("_titan/")
    return items.map(({ key }) => key).filter((key) =>
      !/\/(?:workers|hosts|receiver|group-rates|limit-running)/.test(key)
    )
  }
  return { titan, jobs: titan.queue("jobs"), advance: titan.clock.advance, leftKeys, seen: [] as Array<unknown> }
}

export const startWithWarnings = async () => {
  const warnings: Array<string> = []
  return { ...await start({ logLevel: "warn", log: (line) => warnings.push(JSON.stringify(line)) }), warnings }
}

export const failure = (promise: Promise<unknown>): Promise<string> =>
  promise.then(() => "no error", (error: Error) => `${error.name}: ${error.message}`)

/** Returns a limiter with one slot. */
export const inTurns = () => {
  let last: Promise<unknown> = Promise.resolve()
  return (task: () => Promise<unknown>) => last = last.then(task, task)
}
