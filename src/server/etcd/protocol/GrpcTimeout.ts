/** Reads the time limit of a call, such as `500m` for 500 milliseconds. */
import { codes, EtcdError } from "../Errors.ts"

const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }

/** Returns the limit in milliseconds, or the error for an invalid one. */
export const parse = (limit: string): number | EtcdError => {
  const [, digits, unit = ""] = /^(\d{1,8})([HMSmun])$/.exec(limit) ?? []
  return digits === undefined
    ? new EtcdError({ code: codes.invalidArgument, message: `invalid grpc-timeout: ${limit}` })
    : Number(digits) * (unitsMs[unit] ?? 1)
}

export const timedOut = new EtcdError({ code: codes.deadlineExceeded, message: "context deadline exceeded" })
