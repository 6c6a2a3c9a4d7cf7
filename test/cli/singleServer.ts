/** Starts a cluster of one server for commands that need one. */
import { afterAll } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Titan from "./titan.ts"

/** Starts a cluster of one server with these additional flags, and waits until it leads. */
export const serve = Effect.fnUntraced(function*(flags: ReadonlyArray<string>, env: Record<string, string> = {}) {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const server = yield* Titan.start(
    ["serve", "--id", "n1", "--peer", `n1=${url}`, "--data-dir", directory, ...flags],
    { env }
  )
  const log = yield* server.printed(/leads the cluster/)
  return {
    server,
    url,
    directory,
    /** The log until the server led. */
    log,
    titan: (...args: ReadonlyArray<string>) => Titan.runHere([...args, "--endpoint", url]),
    /** For commands that print bytes. */
    process: (...args: ReadonlyArray<string>) => Titan.run([...args, "--endpoint", url])
  }
})

/**
 * Returns one server for the tests of a file, which must use different names in it. The first test
 * that needs the server starts it. Call this function at the top level of the file.
 */
export const shareServer = () => {
  const scope = Scope.makeUnsafe()
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  return serve([]).pipe(Scope.provide(scope), Effect.cached, Effect.runSync)
}
