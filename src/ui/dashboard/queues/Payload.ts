/** Formats payloads and results. */
import { indentJson } from "../keys/Formats.ts"

/** Returns JSON with line breaks. Text stays as it is, without quotes and escapes. */
export const formatJson = (text: string): string => {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === "string" ? value : indentJson(text)
  } catch {
    return text
  }
}
