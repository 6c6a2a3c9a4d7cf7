/** Prepares what an application adds to SQLite with the options `functions` and `extensions`. */
import { resolve } from "node:path"
import { shown } from "../../../layers/kv/Arguments.ts"
import { SettingsError } from "../../../services/errors/RaftErrors.ts"
import { messageOf } from "../../../support/Properties.ts"
import { valueProblem } from "../client/Statements.ts"
import { type Additions, openWith, type Returned } from "../engine/UserFunctions.ts"
import type { DatabaseOptions, SqlFunction } from "../model/Options.ts"
import type { Value } from "../model/Values.ts"

const invoke = (name: string, call: SqlFunction, values: ReadonlyArray<Value>): Returned => {
  try {
    const result: unknown = call(...values)
    if (result instanceof Promise) {
      // An unhandled rejection would end the server.
      result.catch(() => {})
      return { problem: `${name}() returned a promise, but SQLite can't wait; make the function synchronous` }
    }
    const problem = valueProblem(result, "return")
    if (problem !== undefined) return { problem: `the result of ${name}() ${problem}` }
    return { value: typeof result === "boolean" ? Number(result) : result as Value }
  } catch (error) {
    return { problem: `${name}() failed: ${error instanceof Error ? error.message : `it threw ${shown(error)}`}` }
  }
}

/** Throws a `SettingsError` if an extension can't be loaded. */
export const make = ({ extensions = [], functions = {} }: DatabaseOptions): Additions => {
  const all = Object.entries(functions).map(([name, one]) =>
    typeof one === "function"
      ? { name, call: one, deterministic: false }
      : { name, call: one.call, deterministic: one.deterministic === true }
  )
  const calls = new Map(all.map(({ call, name }) => [name, call]))
  const additions: Additions = {
    // The processes of SQLite have another working directory.
    extensions: extensions.map((path) => resolve(path)),
    functions: all.map(({ deterministic, name }) => ({ name, deterministic })),
    call: (name, values) => invoke(name, calls.get(name) as SqlFunction, values)
  }
  for (const [i, path] of additions.extensions.entries()) {
    try {
      // Load the earlier extensions too, because this one may depend on them.
      openWith(":memory:", {}, { ...additions, extensions: additions.extensions.slice(0, i + 1) }).close()
    } catch (error) {
      const advice = "give the path of a SQLite extension that is built for this system"
      throw new SettingsError({ message: `cannot load the extension ${path} (${messageOf(error)}); ${advice}` })
    }
  }
  return additions
}
