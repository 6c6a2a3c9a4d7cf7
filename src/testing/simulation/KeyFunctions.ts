/**
 * Finds mistakes in the `primaryKey` functions of a machine. Most of them give a repetition another
 * idempotency key than its first call, so that it runs again.
 */
import { describe } from "../../services/machine/encoding/Reply.ts"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import * as KeyTrial from "../../services/machine/keys/KeyTrial.ts"
import type { Contract } from "../../services/machine/typed/Contract.ts"
import { Draws } from "../Draws.ts"
import { attempted } from "../history/Replay.ts"
import type { DrawCommand } from "../versions/AddedKeys.ts"

const commandsToDraw = 300

/**
 * Returns at most one problem for each procedure. If the commands are derived from the schema, only
 * their outer fields are reversed. Their entries have values such as `NaN`, whose order even a
 * `primaryKey` that sorts them keeps.
 */
export const problemsOf = ({ schemas }: Contract, draw: DrawCommand, isDerived: boolean): Array<string> => {
  const keyOf = schemas[rule]?.keyOf
  if (keyOf === undefined) return []
  const draws = new Draws(1)
  const found = new Map<string, string>()
  const errors = new Map<string, string>()
  const withKey = new Set<string>()
  const keyFor = (command: unknown): unknown => Reflect.apply(keyOf, undefined, [command])
  const inspect = (command: unknown, tag: string): void => {
    if (keyFor(command) === undefined) return
    withKey.add(tag)
    const problem = KeyTrial.problemOf(tag, keyFor, command, isDerived ? 1 : undefined)
    if (problem !== undefined) found.set(tag, problem)
  }
  for (let i = 0; i < commandsToDraw; i++) {
    const command = attempted(() => draw(draws))
    // A generator that throws may be slow each time, and the simulation reports it anyway.
    if (command === undefined) break
    const tag = tagOf(command)
    if (found.has(tag)) continue
    attempted(() => inspect(command, tag), (error) => void errors.set(tag, describe(error)))
  }
  // A `primaryKey` may throw on purpose for some payloads.
  for (const [tag, error] of errors) if (!withKey.has(tag)) found.set(tag, `no call of ${tag} has a key: ${error}`)
  return [...found.values()].toSorted()
}
