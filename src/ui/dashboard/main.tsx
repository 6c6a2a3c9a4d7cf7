/** The dashboard at `/ui`. */
import { render, type VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { databasesOf } from "./databases/Summaries.ts"
import { Jobs } from "./pages/Cron.tsx"
import { Databases } from "./pages/Databases.tsx"
import { Keys } from "./pages/Keys.tsx"
import { Locks } from "./pages/Locks.tsx"
import { Machines } from "./pages/Machines.tsx"
import { Members } from "./pages/Members.tsx"
import { Overview } from "./pages/Overview.tsx"
import { Queues } from "./pages/Queues.tsx"
import { ConnectionNotice, UpgradeNotice } from "./parts/Connection.tsx"
import { ignoreStrayClicks } from "./parts/DoubleClicks.ts"
import { Header } from "./parts/Header.tsx"
import { Login } from "./parts/Login.tsx"
import { NoRight } from "./rights/Rights.tsx"
import { ChangesProvider } from "./state/AllowChanges.ts"
import { ClusterProvider, useConnection } from "./state/Cluster.ts"
import { machinesOf } from "./state/OwnMachines.ts"
import { type RequestFailed, token } from "./state/Requests.ts"
import { useRoute } from "./state/Route.ts"
import { seesPage, writesSomewhere } from "./state/TokenRights.ts"

const pages = [
  ["", "Overview", Overview],
  ["keys", "Keys", Keys],
  ["locks", "Locks", Locks],
  ["jobs", "Scheduled jobs", Jobs],
  ["queues", "Queues", Queues],
  ["databases", "Databases", Databases],
  ["machines", "Machines", Machines],
  ["members", "Members", Members]
] as const

const Dashboard = (): VNode => {
  const { page } = useRoute()
  const [attempt, setAttempt] = useState(0)
  const cluster = useConnection(attempt)
  /**
   * The 401 error that was showing when the user entered a new token. As long as `cluster.problem`
   * is still this object, the server hasn't answered for the new token.
   */
  const [earlier, setEarlier] = useState<RequestFailed>()
  const [isEnabled, enable] = useState(false)
  const [shown, title, Page] = pages.find(([path]) => path === page) ?? pages[0]
  const name = cluster.view?.clusterId
  useEffect(() => {
    // Put the page's name into the title, so that the user can tell tabs and bookmarks apart.
    document.title = [title, name, "Titan"].filter((part) => part !== undefined).join(" · ")
  }, [title, name])
  if (cluster.problem?.status === 401) {
    const tryAgain = () => {
      setEarlier(cluster.problem)
      setAttempt(attempt + 1)
    }
    return (
      <main>
        <Login key={attempt} isChecking={cluster.problem === earlier} onToken={tryAgain} />
      </main>
    )
  }
  const { limits, role, view } = cluster
  const isEmpty = (path: string): boolean =>
    (path === "databases" && databasesOf(view).length === 0) || (path === "machines" && machinesOf(view).length === 0)
  const linked = pages.filter(([path]) => seesPage(limits, path) && (path === page || !isEmpty(path)))
  const isRefused = role === "read" || !writesSomewhere(limits)
  // If the user has entered a token, wait until the server has sent the token's rights. They
  // determine which requests a page may send.
  const isWaiting = shown !== "" && token.get() !== "" && role === undefined && view === undefined
  return (
    <ClusterProvider value={cluster}>
      <ChangesProvider value={{ isEnabled: isEnabled && !isRefused, isRefused, enable }}>
        <Header pages={linked.map(([path, title]) => [path, title])} shown={shown} />
        <main>
          <ConnectionNotice />
          <UpgradeNotice />
          {!seesPage(limits, shown)
            ? <NoRight>the page {title}</NoRight>
            : !isWaiting && <Page key={limits?.rights.join(" ")} />}
        </main>
      </ChangesProvider>
    </ClusterProvider>
  )
}

ignoreStrayClicks()
const root = document.getElementById("page")
if (root !== null) render(<Dashboard />, root)
