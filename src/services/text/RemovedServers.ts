/** Messages and advice for a server that its cluster has removed. */

export const removedAdvice =
  "to use this machine again, start a server with a new id, an empty data directory and --join"

/** Advice for a server without its data that can't get a new id, such as a pod of a StatefulSet. */
export const sameIdAdvice = (id: string): string =>
  `If it must keep its id, and all servers run 0.7.0 or later, run titan member remove ${id} first, `
  + `start it with an empty data directory, and then run titan member add ${id} URL: `
  + "see docs/operations/change.md#replace-a-lost-or-outdated-disk"

export const removedText = (id: string): string => `${id} was removed from its cluster. Stop it; ${removedAdvice}`
