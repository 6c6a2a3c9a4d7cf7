/** Prometheus' text format, version 0.0.4. */
import type { Histogram } from "../../services/observation/Histogram.ts"

export const contentType = "text/plain; version=0.0.4; charset=utf-8"

export interface Sample {
  readonly labels?: Readonly<Record<string, string>>
  readonly value: number | Histogram
}

export interface Family {
  readonly name: string
  readonly type: "gauge" | "counter" | "histogram"
  readonly help: string
  /** A metric without samples is left out. */
  readonly samples: ReadonlyArray<Sample> | Histogram
}

const escaped = (value: string): string =>
  value.replaceAll("\\", "\\\\").replaceAll("\n", "\\n").replaceAll("\"", "\\\"")

const labelled = (labels: Readonly<Record<string, string>> = {}): string => {
  const pairs = Object.entries(labels).map(([name, value]) => `${name}="${escaped(value)}"`)
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`
}

const formatNumber = (value: number): string =>
  value === Infinity ? "+Inf" : value === -Infinity ? "-Inf" : String(value)

const formatSample = (name: string, { labels, value }: Sample): ReadonlyArray<string> => {
  const named = labelled(labels)
  if (typeof value === "number") return [`${name}${named} ${formatNumber(value)}`]
  const { bounds, counts, sum } = value
  let below = 0
  const buckets = Array.from(counts, (count, i) => {
    below += count
    return `${name}_bucket${labelled({ ...labels, le: formatNumber(bounds[i] ?? Infinity) })} ${below}`
  })
  return [...buckets, `${name}_sum${named} ${formatNumber(sum)}`, `${name}_count${named} ${below}`]
}

export const format = (families: Iterable<Family>): string => {
  let text = ""
  for (const { help, name, samples, type } of families) {
    const lines = ("bounds" in samples ? [{ value: samples }] : samples).flatMap((one) => formatSample(name, one))
    if (lines.length > 0) text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join("\n")}\n`
  }
  return text
}
