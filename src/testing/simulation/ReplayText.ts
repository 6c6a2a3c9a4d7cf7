import * as Formatter from "effect/Formatter"
import { type TestedLayers, testedLayers } from "../cluster/ClusterOptions.ts"

/** Formats the options of the call that repeats a run. Functions appear as variables. */
export const optionsText = <O extends TestedLayers>(options: O, others: ReadonlyArray<string> = []): string => {
  const { storage: _storage, transport: _transport, ...values } = options
  const variables = [...others, ...Object.keys(testedLayers(options))].map((name) => `${name},`)
  return `{${variables.join("")}${Formatter.format(values).slice(1)}`
}
