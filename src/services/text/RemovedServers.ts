/** The words for a server that its cluster has removed. */

export const removedAdvice =
  "to use this machine again, start a server with a new id, an empty data directory and --join"

export const removedText = (id: string): string => `${id} was removed from its cluster. Stop it; ${removedAdvice}`
