/**
 * A process of `calls.ts`: a server with the arguments PEERS ID DIRECTORY, or the client with PEERS
 * alone. It counts the calls of its functions with V8's coverage.
 */
import { Session } from "node:inspector/promises"

/** Calls since the previous answer, by file. */
export type Counts = Readonly<Record<string, number>>

/** The client first repeats the request. Every process then answers with its `Counts`. */
export interface Order {
  readonly request: string
  readonly times: number
}

const inspector = new Session()
inspector.connect()
await inspector.post("Profiler.enable")
// V8 counts exactly only in code that it loads afterwards.
await inspector.post("Profiler.startPreciseCoverage", { callCount: true })

const takeCounts = async (): Promise<Counts> => {
  const counts: Record<string, number> = {}
  const { result: scripts } = await inspector.post("Profiler.takePreciseCoverage")
  for (const script of scripts) {
    const file = script.url.split(/\/node_modules\/|\/src\//).at(-1) ?? ""
    counts[file] = script.functions.reduce((sum, { ranges }) => sum + (ranges[0]?.count ?? 0), counts[file] ?? 0)
  }
  return counts
}

const start = async (): Promise<Record<string, () => Promise<unknown>>> => {
  const [json = "", id, directory] = process.argv.slice(2)
  const peers: Record<string, string> = JSON.parse(json)
  if (id !== undefined && directory !== undefined) {
    const { serve } = await import("../../src/promise.ts")
    await serve({ id, peers, directory, databases: { app: {} } })
    return {}
  }
  const { runPromise } = await import("effect/Effect")
  const Scope = await import("effect/Scope")
  const { make } = await import("./singleRequests.ts")
  return runPromise(Scope.provide(make(Object.values(peers)), Scope.makeUnsafe()))
}

process.on("disconnect", () => process.exit())
const requests = await start()
process.on("message", async ({ request, times }: Order) => {
  for (let i = 0; i < times; i++) await requests[request]?.()
  process.send?.(await takeCounts())
})
process.send?.(Object.keys(requests))
