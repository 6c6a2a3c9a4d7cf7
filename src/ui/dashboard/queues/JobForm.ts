/** The form that adds a job: the text of its fields, and their conversion to a request. */
import type { Backoff } from "../../../features/queue/model/Job.ts"
import { addRows, type Row } from "../../../features/queue/model/JobOptions.ts"
import type { NewJob, QueuedJobView } from "../../../server/ui/jobs/Messages.ts"

/**
 * The text of each field. Fields are named like the options of the job queue API, because the
 * server's errors use those names.
 */
export type Form = { readonly [Name in Row["name"] | "payload"]?: string | undefined } & {
  /**
   * If the form was filled from an existing job, that job's backoff factor. The form has no field
   * for it, but passes it on to the new job.
   */
  readonly factor?: number | undefined
}

const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]] as const

const durationText = (ms: number): string => {
  const [unit, unitMs] = units.find(([, one]) => ms > 0 && ms % one === 0) ?? ["ms", 1]
  return `${ms / unitMs}${unit}`
}

const toText = (type: Row["type"], stored: unknown): string | undefined => {
  if (stored === undefined) return undefined
  if (type !== "backoff") return type === "duration" ? durationText(Number(stored)) : String(stored)
  const { factor, firstMs, longestMs } = stored as Backoff
  return factor === 1 ? durationText(firstMs) : `${durationText(firstMs)}..${durationText(longestMs)}`
}

/** Returns the form for a copy of a job: everything except its id and its delay. */
export const copyOf = ({ payload, terms }: Pick<QueuedJobView, "payload" | "terms">): Form => ({
  ...Object.fromEntries(addRows.map(({ name, field, type }) => [name, field && toText(type, terms?.[field])])),
  payload: payload ?? "",
  factor: terms?.backoff?.factor === 1 ? undefined : terms?.backoff?.factor,
  group: terms?.group?.name,
  groupLimit: terms?.group?.limit.toString()
})

/**
 * Converts a field's text to its value in the request. Invalid text stays as it is, so that the
 * server says what is wrong with it.
 */
const toValue = ({ name, type }: Row, { factor, [name]: text }: Form): unknown => {
  if (!text || type === "text" || type === "choice") return text || undefined
  if (type === "integer") return /^\s*-?\d+\s*$/.test(text) ? Number(text) : text
  const [, first, longest] = /^(.*?)\.\.(.*)$/.exec(text) ?? []
  if (type === "backoff" && first !== undefined) return { first, longest, factor }
  // Only 0 is sent as a number. Any other duration stays text and needs a unit, because people
  // would not expect a bare number to mean milliseconds.
  return text.trim() === "0" ? 0 : text
}

export const toRequest = (queue: string, form: Form): NewJob => ({
  queue,
  payload: form.payload ?? "",
  options: Object.fromEntries(addRows.map((row) => [row.name, toValue(row, form)]))
})
