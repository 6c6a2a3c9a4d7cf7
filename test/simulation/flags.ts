/** Reads the options of `npm run simulate`, which `main.ts` describes. */
import { parseArgs } from "node:util"

export const usage =
  "usage: npm run simulate -- [--seed N [--keep 1,2] [--history FILE] | --seeds N | --minutes M | --rate] " +
  "[--programs | --queues | --databases | --maintenance] [--first N] [--lines N] [--picture FILE] [--json]"

export class UsageError extends Error {}

const wholeNumber = (name: string, text: string): number => {
  const number = Number(text)
  if (text.trim() === "" || !Number.isSafeInteger(number) || number < 0) {
    throw new UsageError(`--${name} must be a whole number, but is ${JSON.stringify(text)}`)
  }
  return number
}

export const readFlags = (args: ReadonlyArray<string>) => {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seed: { type: "string" },
      seeds: { type: "string" },
      minutes: { type: "string" },
      first: { type: "string", default: "1" },
      keep: { type: "string" },
      history: { type: "string" },
      lines: { type: "string" },
      picture: { type: "string" },
      rate: { type: "boolean", default: false },
      programs: { type: "boolean", default: false },
      queues: { type: "boolean", default: false },
      databases: { type: "boolean", default: false },
      maintenance: { type: "boolean", default: false },
      json: { type: "boolean", default: false }
    }
  })
  if (values.seed === undefined && (values.keep !== undefined || values.history !== undefined)) {
    throw new UsageError("--keep and --history need --seed")
  }
  const other = values.queues ? "--queues" : values.programs ? "--programs" : undefined
  if (other !== undefined && (values.rate || values.history !== undefined || values.picture !== undefined)) {
    throw new UsageError(`${other} can't be combined with --rate, --history or --picture`)
  }
  if (values.databases && (other !== undefined || values.rate)) {
    throw new UsageError(`--databases can't be combined with ${other ?? "--rate"}`)
  }
  if (values.maintenance && (other !== undefined || values.rate || values.databases)) {
    throw new UsageError("--maintenance can't be combined with --programs, --queues, --databases or --rate")
  }
  if (values.rate && values.picture !== undefined) throw new UsageError("--rate can't be combined with --picture")
  const minutes = values.minutes === undefined ? undefined : Number(values.minutes)
  if (minutes !== undefined && !(minutes > 0)) throw new UsageError("--minutes must be a number above 0")
  const optional = (name: "seed" | "lines") => {
    const text = values[name]
    return text === undefined ? undefined : wholeNumber(name, text)
  }
  return {
    seed: optional("seed"),
    seeds: values.seeds === undefined ? (minutes === undefined ? 100 : Infinity) : wholeNumber("seeds", values.seeds),
    minutes: minutes ?? Infinity,
    first: wholeNumber("first", values.first),
    keep: values.keep?.split(",").filter((text) => text !== "").map((text) => wholeNumber("keep", text)),
    history: values.history,
    lines: optional("lines"),
    picture: values.picture,
    rate: values.rate,
    programs: values.programs,
    queues: values.queues,
    databases: values.databases,
    maintenance: values.maintenance,
    json: values.json
  }
}

export type Flags = ReturnType<typeof readFlags>
