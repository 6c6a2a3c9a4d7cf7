/** The names under which quotas appear among the limits in a server's status. */
import type { Limit } from "../../services/status/Limit.ts"

export const quotaWarnFrom = 0.8

/**
 * Returns the name of the limit for the quota on a part of the store, such as the keys with the
 * prefix `shop/`.
 */
export const quotaLimitName = (part: string): string => `quota:${part}-bytes`

/** Returns the name of the part of the store if the limit is a quota, and otherwise `undefined`. */
export const partLimitedBy = ({ name }: Limit): string | undefined => /^quota:(.+)-bytes$/.exec(name)?.[1]
