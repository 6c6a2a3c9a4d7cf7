/** Describes the first mistake that a Schema has found in JSON or in parameters. */
import type * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"

const formatIssue = SchemaIssue.makeFormatterStandardSchemaV1({
  leafHook: (issue) => {
    if (issue._tag === "MissingKey") return "is missing"
    return issue._tag === "UnexpectedKey" ? "there is no such property" : SchemaIssue.defaultLeafHook(issue)
  }
})

/**
 * Returns a message that begins with the path of the invalid value, such as `then.0.put.key: must
 * not be empty`.
 */
export const describeSchemaError = ({ issue }: Schema.SchemaError): string => {
  const [first] = formatIssue(issue).issues
  const path = first?.path?.map((part) => String(typeof part === "object" ? part.key : part)) ?? []
  return [path.join("."), first?.message].filter(Boolean).join(": ")
}
