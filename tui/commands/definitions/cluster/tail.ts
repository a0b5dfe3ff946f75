/** The CLI command that shows the logs of the local nodes. */
import { ConcordError } from '../../../../protocol/errors.js';
import { requireNode } from '../../../connection/command-call.js';
import type { LogLine } from '../../../health/log-tail.js';
import { formatLogLine } from '../../../health/log-view.js';
import type { NodeWatcher } from '../../../health/node-logs.js';
import { escapeHidden } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';

interface TailResult {
  /** null for all nodes. */
  readonly node: string | null;
  readonly lines: readonly LogLine[];
}

export const TAIL_COMMANDS = {
  tail: defineCommand({
    section: 'nodes',
    arguments: [
      { name: 'node', kind: 'node', help: 'the node whose log to show (default: all nodes)', optional: true },
    ],
    flags: [
      { name: 'all', kind: 'switch', help: 'in the TUI, show all Raft groups instead of the displayed one' },
      { name: 'raw', kind: 'switch', help: "in the TUI, show the lines of the nodes' log files instead of sentences" },
    ],
    effect: 'reads',
    returns: '{node, lines: [{node, level, time, text}]}',
    help: 'follow what happens on each node',
    details:
      'The TUI opens a pane for each node, with its elections, connections and faults, and Esc or `panel` closes the panes. The output of the apps of a batch or drill gets one more pane, and `tail` accepts their names. A shell prints the latest lines of the log files of the local nodes, and then each new line until Ctrl-C. With `--json` and in a batch file, the command returns the latest lines and ends. For the entries of a Raft log, use `log`.\n`level`: 30 for information, 40 for a warning, 50 or more for an error.',
    examples: ['tail', 'tail n2', 'tail --all'],
    async run({ arguments: { node = null } }, call) {
      const supervisor = await call.supervisor();
      if (supervisor === null)
        throw new ConcordError(
          'USAGE',
          "this cluster was reached by its address, so its log files are not available: on a node's machine, read node.log in its data directory, or the output of its service or container. The node panes of the TUI need no log files",
        );
      if (node !== null) requireNode(node, supervisor.nodes);
      // Imported lazily, so that other commands do not load the line splitter.
      const { followNodeLogs, readNodeLogs } = await import('../../../health/node-logs.js');
      const { printLine } = call;
      if (printLine === undefined) return { result: { node, lines: await readNodeLogs(supervisor.nodes, node) } };
      const watchNodes: NodeWatcher = (listener) => {
        listener(supervisor.nodes);
        return supervisor.watch(listener);
      };
      const { signal = new AbortController().signal } = call.callOptions(undefined);
      for await (const lines of followNodeLogs(watchNodes, node, signal))
        for (const line of lines) if (!(await printLine(formatLogLine(line)))) return { result: { node, lines: [] } };
      throw new ConcordError('CANCELLED', 'the command was cancelled', { definite: true });
    },
    format: {
      description: 'one line per log entry: the time, the node and the message',
      text: ({ lines }: TailResult) => lines.map((line) => escapeHidden(formatLogLine(line))).join('\n'),
    },
  }),
} as const;
