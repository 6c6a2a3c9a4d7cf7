/** The page "Queues": the list of all queues, or the jobs of one. */
import type { VNode } from "preact"
import { QueueDetails } from "../queues/QueueDetails.tsx"
import { QueueList } from "../queues/QueueList.tsx"
import { parseRoute } from "../queues/States.ts"
import { useRoute } from "../state/Route.ts"

export const Queues = (): VNode => {
  const { rest } = useRoute()
  if (rest === "") return <QueueList />
  return <QueueDetails key={rest} route={parseRoute(rest)} />
}
