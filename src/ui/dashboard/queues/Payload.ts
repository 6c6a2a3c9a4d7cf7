/** Formats the payloads and results of jobs for display. */
import { indentJson } from "../keys/Formats.ts"

/**
 * Returns `text` as indented JSON. A JSON string is returned without its quotes and escapes, and
 * invalid JSON is returned unchanged.
 */
export const formatJson = (text: string): string => {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === "string" ? value : indentJson(text)
  } catch {
    return text
  }
}
