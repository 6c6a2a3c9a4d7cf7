/** The sections of docs/reference/cli.md on commands that run the user's programs. */
export const childPrograms = `## Your program under titan dev

\`titan dev -- node main.ts\` runs three copies of [your program](../app.md#run-three-copies) as a cluster, and puts the name of a copy in front of each line that it prints. \`--nodes\` changes their number. Each copy gets your environment, and these variables:

| variable | first copy | flag |
| --- | --- | --- |
| \`PORT\`, for your own HTTP server | \`7104\`, the port after those of the servers | \`--app-port\` |
| \`TITAN_ID\` | \`n1\` | |
| \`TITAN_LISTEN\`, \`TITAN_PEERS\` | \`127.0.0.1:7101\`, and the URLs of all copies | \`--port\` |
| \`TITAN_DATA_DIR\` | \`.titan/n1\`, as an absolute path | \`--data-dir\` |
| \`TITAN_CLUSTER\` | \`dev\` | |
| \`TITAN_DEV_COPY\`, which lets the copy [share its port](programs.md#your-routes-and-titans) without tokens and TLS | \`true\` | |

The other copies get the next ports. \`Server.layerConfig\` reads the variables of Titan, including those for [further flags](settings.md#other-ways-to-run-a-server) of \`titan dev\`.

| event | effect |
| --- | --- |
| you save a file under \`titan dev -- node --watch main.ts\` | Node restarts every copy with its data. A copy that fails waits for your next edit |
| you type \`fresh\` and press Enter | all copies stop, and start again without their data. This needs a terminal, and doesn't work through a pipe. \`--fresh\` deletes the data before the start |
| a copy ends | the others keep running, and \`titan dev\` prints the command that starts it again. When all have ended, it exits with 1 |
| Ctrl-C, or \`titan dev\` is killed | all processes of the copies get SIGTERM, and SIGKILL if they don't end |

\`.titan/n1.pid\` has the id of the first copy's process. With \`--watch\`, that is Node's watcher, and the server is its child.

\`titan dev\` deletes only data that it has created, which it records in the file \`created-by-titan-dev\` in each server's directory. If such data doesn't fit an edited program, the server's refusal also says how to delete it. Other servers never give that advice.

## Commands under a lock

\`titan lock\` and \`titan elect\` need Linux or macOS. They treat the command and its child processes as follows:

| event | effect |
| --- | --- |
| the lock can't be renewed | SIGTERM to all processes of the command, and SIGKILL before others can get the lock |
| \`titan lock\` is killed or paused | the same, by a second process that guards the command |
| Ctrl-C, a closed terminal, or SIGTERM to \`titan lock\` | the command gets the signal; the lock is released after the command has ended |
| SIGTERM or SIGINT with \`--finish-within 10min\` | the command may go on for 10 minutes, and then gets the signal. A second signal, half a second later or more, reaches it at once |
| Ctrl-Z | none, because a stopped command would lose the lock |
| the command ends, but its background jobs still run | the lock is kept until they end, too. Start a process with \`setsid\` if it must outlive the lock |

With \`--finish-within\`, the service manager has to wait for longer, and must send SIGTERM only to Titan itself:

| service manager | settings for 10 minutes |
| --- | --- |
| systemd | \`KillMode=mixed\` and \`TimeoutStopSec=11min\`. By default, the command gets SIGTERM at once, too |
| Kubernetes | \`terminationGracePeriodSeconds: 660\`, with \`titan\` as the first process of the container |
| a terminal | none: Ctrl-C always reaches the command at once, because it shares the terminal |

SIGHUP reaches the command at once in any case, because it often means to reload files.

Titan can't signal processes of other users. So write \`sudo titan lock … -- COMMAND\`, not \`titan lock … -- sudo COMMAND\`.`
