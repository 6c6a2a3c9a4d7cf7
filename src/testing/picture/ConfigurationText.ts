/** Describes configurations in a few words. */
import type * as Configuration from "../../domain/Configuration.ts"

/**
 * Describes a configuration in a few words, such as `n1, n2; learners n4 (joining)`.
 *
 * **Example** (Three voters)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 * import { Operator } from "titan-raft/testing"
 *
 * Operator.configurationText(Configuration.ofVoters(["n1", "n2", "n3"])) // => "n1, n2, n3"
 * ```
 *
 * @category converting
 * @since 0.1.0
 */
export const configurationText = ({ joining, learners, outgoing, voters }: Configuration.Configuration): string =>
  [
    voters.join(", ") || "nobody",
    ...(outgoing.length === 0 ? [] : [`with ${outgoing.join(", ")} before`]),
    ...(learners.length === 0 ? [] : [
      `learners ${learners.map((id) => joining.includes(id) ? `${id} (joining)` : id).join(", ")}`
    ])
  ].join("; ")
