/**
 * The subcommands of `titan`. Each has a module of its own, so that a command loads only what it
 * needs.
 */

const modules = {
  serve: () => import("./server/Serve.ts"),
  dev: () => import("./server/Dev.ts"),
  put: () => import("./store/Put.ts"),
  get: () => import("./store/Get.ts"),
  delete: () => import("./store/Delete.ts"),
  list: () => import("./store/List.ts"),
  watch: () => import("./store/Watch.ts"),
  txn: () => import("./store/Txn.ts"),
  lease: () => import("./store/Lease.ts"),
  lock: () => import("./coordination/Lock.ts"),
  elect: () => import("./coordination/Elect.ts"),
  cron: () => import("./coordination/Cron.ts"),
  queue: () => import("./queue/Queue.ts"),
  sql: () => import("./sql/Sql.ts"),
  machine: () => import("./machine/Machine.ts"),
  export: () => import("./store/Export.ts"),
  import: () => import("./store/Import.ts"),
  store: () => import("./store/StoreSize.ts"),
  compact: () => import("./store/Compact.ts"),
  status: () => import("./cluster/Status.ts"),
  doctor: () => import("./doctor/Doctor.ts"),
  member: () => import("./cluster/Member.ts"),
  "transfer-leader": () => import("./cluster/TransferLeader.ts"),
  snapshot: () => import("./data/Snapshot.ts"),
  inspect: () => import("./data/Inspect.ts"),
  recover: () => import("./data/Recover.ts"),
  certs: () => import("./certs/Certs.ts"),
  token: () => import("./certs/Token.ts")
} as const

export type Name = keyof typeof modules

export type Subcommand = Awaited<ReturnType<(typeof modules)[Name]>>["command"]

export const isName = (text: string): text is Name => Object.hasOwn(modules, text)

export const loadOne = async (name: Name): Promise<ReadonlyArray<Subcommand>> => [(await modules[name]()).command]

/**
 * Loads all subcommands in the order of the help. Each module declares its settings when it is
 * loaded, so loading them one after the other keeps the settings in a fixed order.
 */
export const loadAll = async (): Promise<ReadonlyArray<Subcommand>> => {
  const commands: Array<Subcommand> = []
  for (const load of Object.values(modules)) commands.push((await load()).command)
  return commands
}
