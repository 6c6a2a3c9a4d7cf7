/** The fields of a new job as text, and the request that they stand for. */
import type { NewJob, QueuedJobView } from "../../../layers/ui/jobs/Messages.ts"

/** The names are those of the options in programs, because the server's errors use them. */
export const fields = [
  { name: "id", hint: "a new one" },
  { name: "delay", hint: "none, or such as 10min" },
  { name: "priority", hint: "0" },
  { name: "attempts", hint: "10" },
  { name: "backoff", hint: "1s..5min" },
  { name: "timeLimit", hint: "none" },
  { name: "keep", hint: "1d with an id, else 0" },
  { name: "group", hint: "none" },
  { name: "groupLimit", hint: "1" }
] as const

export type Form = { readonly [Name in typeof fields[number]["name"] | "payload"]?: string | undefined } & {
  /** The growth of the pauses of a copied job, which has no field. */
  readonly factor?: number | undefined
}

const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]] as const

const durationText = (ms: number | undefined): string | undefined => {
  if (ms === undefined) return undefined
  const [unit, unitMs] = units.find(([, one]) => ms > 0 && ms % one === 0) ?? ["ms", 1]
  return `${ms / unitMs}${unit}`
}

/** Returns the form for a copy of a job: everything except its id and its delay. */
export const copyOf = ({ payload, terms }: Pick<QueuedJobView, "payload" | "terms">): Form => {
  const { attempts, backoff, group, keepMs, priority, timeLimitMs } = terms ?? {}
  const growing = backoff?.factor === 1 ? undefined : backoff
  return {
    payload: payload ?? "",
    priority: priority?.toString(),
    attempts: attempts?.toString(),
    backoff: growing === undefined
      ? durationText(backoff?.firstMs)
      : `${durationText(growing.firstMs)}..${durationText(growing.longestMs)}`,
    factor: growing?.factor,
    timeLimit: durationText(timeLimitMs),
    keep: durationText(keepMs),
    group: group?.name,
    groupLimit: group?.limit.toString()
  }
}

/** Other text stays as it is, so that the server says what is wrong with it. */
const toNumber = (text: string | undefined): number | string | undefined =>
  /^\s*-?\d+\s*$/.test(text ?? "") ? Number(text) : text || undefined

/** A duration needs a unit, because people would not expect milliseconds. */
const toDuration = (text: string | undefined): number | string | undefined =>
  text?.trim() === "0" ? 0 : text || undefined

export const toRequest = (queue: string, form: Form): NewJob => {
  const [, first, longest] = /^(.*?)\.\.(.*)$/.exec(form.backoff ?? "") ?? []
  return {
    queue,
    payload: form.payload ?? "",
    options: {
      id: form.id || undefined,
      delay: toDuration(form.delay),
      priority: toNumber(form.priority),
      attempts: toNumber(form.attempts),
      backoff: first === undefined ? toDuration(form.backoff) : { first, longest, factor: form.factor },
      timeLimit: toDuration(form.timeLimit),
      keep: toDuration(form.keep),
      group: form.group || undefined,
      groupLimit: toNumber(form.groupLimit)
    }
  }
}
