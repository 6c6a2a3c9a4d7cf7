/**
 * Finds the commands that have an idempotency key in a machine's newest version, but that an older
 * client sends without one. The leader adds no key to such a command (`KeyMatching.ts`), so each
 * repetition runs again.
 */
import * as Arr from "effect/Array"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import { type Contract, versionSchemasOf } from "../../services/machine/typed/Contract.ts"
import type { Chain } from "../../services/machine/typed/Definition.ts"
import { type DrawCommand, forSamples } from "./SampleCommands.ts"

/**
 * Draws commands of `client`, and converts them as the servers of `chain` would. Returns the names
 * of the newest version's procedures that then lack their key.
 */
export const withoutKeys = (client: Contract, chain: Chain, given: ReadonlyArray<DrawCommand>): Array<string> => {
  const newest = Arr.lastNonEmpty(chain)
  const keyed = newest.schemas[rule]?.tags ?? new Set()
  if (keyed.size === 0) return []
  const { convert } = versionSchemasOf(chain)
  const found = new Set<string>()
  forSamples(client, given, (command) => {
    if (client.schemas[rule]?.tags.has(tagOf(command)) === true) return
    const bytes = convert(client.codecs.command.encode(command), client.version, newest.version)
    const tag = tagOf(newest.codecs.command.decode(bytes))
    if (keyed.has(tag)) found.add(tag)
  })
  return [...found].toSorted()
}
