/** The default labels that identify a program, for example in the list of a lock's holders. */
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import { hostname } from "node:os"
import * as TestHooks from "../../services/time/TestHooks.ts"

type Host = NonNullable<TestHooks.TestHooks["host"]>

let realHost: Host | undefined

/**
 * Returns the process id and host name of this program. A test cluster attaches simulated values to
 * its `store`, so that test runs are reproducible.
 */
export const hostOf = (store: object): Host =>
  TestHooks.of(store).host ?? (realHost ??= { pid: process.pid, name: hostname() })

/** Example: "process 4242 on web1". */
export const processLabel = (store: object): string => {
  const { name, pid } = hostOf(store)
  return `process ${pid} on ${name}`
}

/** Returns the environment variable `HOSTNAME`, or "". */
export const programLabel: Effect.Effect<string> = Effect.orElseSucceed(
  Config.String("HOSTNAME").pipe(Config.withDefault("")),
  () => ""
)
