/** The advice for two processes that run from copies of one data directory. */
export const copyAdvice = (id: string): string =>
  `stop the copy and delete its data directory. To use its machine for another server, give that a new id, an empty directory and --join. To move ${id}, stop it before you copy its directory`
