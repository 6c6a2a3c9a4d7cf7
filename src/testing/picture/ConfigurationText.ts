/** Describes configurations in a few words. */
import type * as Configuration from "../../domain/Configuration.ts"

/** Describes a configuration in a few words, such as `n1, n2; learners n4 (joining)`. */
export const configurationText = ({ joining, learners, outgoing, voters }: Configuration.Configuration): string =>
  [
    voters.join(", ") || "nobody",
    ...(outgoing.length === 0 ? [] : [`with ${outgoing.join(", ")} before`]),
    ...(learners.length === 0 ? [] : [
      `learners ${learners.map((id) => joining.includes(id) ? `${id} (joining)` : id).join(", ")}`
    ])
  ].join("; ")
