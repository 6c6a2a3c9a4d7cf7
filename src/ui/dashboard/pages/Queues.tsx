/** The page "Queues": the list of all queues, or the jobs of one. */
import type { VNode } from "preact"
import { QueueDetails } from "../queues/QueueDetails.tsx"
import { QueueList } from "../queues/QueueList.tsx"
import { parseRoute } from "../queues/States.ts"
import { Permitted } from "../rights/Rights.tsx"
import { useRoute } from "../state/Route.ts"
import { queue } from "../state/TokenRights.ts"

export const Queues = (): VNode => {
  const { rest } = useRoute()
  if (rest === "") return <QueueList />
  const route = parseRoute(rest)
  return (
    <Permitted kind="queue" target={queue(route.name)}>
      <QueueDetails key={rest} route={route} />
    </Permitted>
  )
}
