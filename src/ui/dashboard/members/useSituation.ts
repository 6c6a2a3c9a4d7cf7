/** The members of the cluster as the page sees them now. */
import * as ClusterHealth from "../../../server/health/ClusterHealth.ts"
import { findSpares } from "../../../server/health/SilentMembers.ts"
import { hasAllVoters } from "../../../services/status/KeptVoters.ts"
import { databasesIn } from "../../../services/status/MachineStatus.ts"
import type { Member, ServerStatus } from "../../../services/status/ServerStatus.ts"
import { answering, toAnswers, toFound } from "../overview/Answers.ts"
import { useCluster } from "../state/Cluster.ts"
import { token } from "../state/Requests.ts"
import type { Situation } from "./ChangeEffects.ts"
import { currentMembers } from "./MemberChange.ts"
import type { Needs } from "./NewServer.ts"

export interface Members extends Situation {
  readonly members: ReadonlyArray<Member>
  readonly configuration: ServerStatus["configuration"]
  readonly spares: ReadonlyArray<string>
  readonly leaderStatus: ServerStatus | undefined
  readonly needs: Needs
}

export const useSituation = (): Members | undefined => {
  const { view } = useCluster()
  if (view === undefined) return undefined
  const answers = toAnswers(view)
  const members = currentMembers(answering(view), view.leader)
  const isUp = (id: string) => {
    const server = view.servers.find((one) => one.id === id)
    return server !== undefined && ClusterHealth.isUp(answers, toFound(server))
  }
  return {
    members,
    configuration: ClusterHealth.findConfiguration(answers).configuration,
    leader: view.leader,
    leaderStatus: answers.leader,
    spares: findSpares(answers),
    hasAllVoters: answers.leader !== undefined && hasAllVoters(answers.leader),
    needs: {
      databases: databasesIn(answers.leader ?? {}).map(({ name }) => name),
      hasTokens: token.get() !== "",
      keptVoters: answers.leader?.keptVoters
    },
    viewedFrom: view.viewedFrom,
    notStoring: new Set(
      members.map(({ id }) => id).filter((id) => isUp(id) && !ClusterHealth.isStoring(answers.leader, id))
    ),
    faults: ClusterHealth.findFaults(answers),
    silent: new Set(members.map(({ id }) => id).filter((id) => !isUp(id)))
  }
}

/** Returns the members through which a new server can join. Silent members come last. */
export const joinTargets = ({ members, silent }: Members): ReadonlyArray<Member> =>
  members.toSorted((a, b) => Number(silent.has(a.id)) - Number(silent.has(b.id)))
