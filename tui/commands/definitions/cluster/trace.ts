/** The `trace` command, which breaks down the latency of another command, and the `slowest` command. */

import { randomBytes } from 'node:crypto';
import { type FileHandle, open } from 'node:fs/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import type { NodeState, SlowCommand } from '../../../../protocol/schema/node-state.js';
import { redactSecrets } from '../../../../protocol/secrets/secret-text.js';
import { escapeHidden } from '../../../../protocol/util/printable.js';
import { formatLatency } from '../../../format/format.js';
import { adminQuery, queryMembers } from '../../../health/cluster-status.js';
import { describeWaits, takeSlowest } from '../../../health/slowest.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { LOG_ROWS_FORMAT, toDisplayedLogRow } from './log-rows.js';
import { toOtlp } from './otlp.js';

export const TRACE_COMMANDS = {
  trace: defineCommand({
    section: 'cluster',
    synonyms: ['profile', 'explain', 'time'],
    arguments: [
      { name: 'command', kind: 'command', placeholder: 'command...', help: 'the command to trace, with its arguments' },
    ],
    flags: [{ name: 'otlp', kind: 'path', help: 'also write the spans to this file as OpenTelemetry (OTLP) JSON' }],
    effect: 'none',
    returns: '{reply, spans: [{where, what, who, at_us, us, waited}]}',
    help: 'run a command and show a breakdown of its latency',
    details:
      "Prints a summary and a timeline for each node below the reply. In a timeline, `-` is network time, `#` is disk time, `=` is processing, and `.` is waiting for another client or node. Nodes report only durations, because their clocks differ. Jaeger and similar tools can open the --otlp file.\n`where`: the node or client at which a span's time was spent.\n`what`: what the time was spent on: way (network), disk, work (processing), line (a wait queue), leader (an election), refused (a rejected attempt) or member (a node that reports no details).\n`who`: the other party of a span, such as the node at the other end of a network link.\n`at_us`, `us`: the start of a span within the trace, and its duration, in microseconds.\n`waited`: true if the span is on the critical path of the command.",
    examples: ['trace enqueue 5', 'trace read city @n2', 'trace acquire deploy --otlp deploy.json'],
    format: { description: "the traced command's output, followed by the trace", text: () => '' },
    async run({ arguments: { command }, flags: { otlp } }, call) {
      // Open the file first, so that the command does not consume a message if its trace cannot be written.
      const file = otlp === undefined ? undefined : await openOtlpFile(otlp);
      try {
        call.trace = (await call.cluster()).trace();
        return await command();
      } finally {
        const ended_at = Date.now();
        const report = await call.trace?.report();
        call.traceReport = report;
        if (file !== undefined && report !== undefined) {
          const writeError = await writeOtlpFile(file, toOtlp(call.line, report, { ended_at, randomHex }));
          if (writeError !== '')
            call.traceReport = { ...report, text: `${report.text}; not written to ${otlp}: ${writeError}` };
        }
        await file?.close();
      }
    },
  }),
  slowest: defineCommand({
    section: 'cluster',
    synonyms: ['slowlog', 'latency'],
    effect: 'reads',
    returns: '[{ms, command, client, waits, node, group, index, age, summary}]',
    help: 'list the slowest commands of the last hour',
    details:
      'Each node keeps the 20 slowest commands that it handled as leader, measured from arrival to reply. Time spent waiting for a lock or a message is not counted. To analyze a single command, use `trace`.\n`ms`: the latency of the command, in milliseconds.\n`client`: the name of the client that sent the command.\n`waits`: what the command spent its time on, such as a disk or a network link.\n`node`: the leader that handled the command.\n`group`, `index`: the Raft group and the log index of the command.\n`age`: milliseconds since the reply.\n`summary`: the command in words. Text output shows it in place of `command`, which is stable for scripts.',
    examples: ['slowest', 'slowest @n2'],
    format: LOG_ROWS_FORMAT,
    showsResultRows: true,
    async run(_, call) {
      const { namedNode } = call;
      const responses = await queryMembers(call, adminQuery('status', {}));
      const selected = responses.filter(({ id }) => namedNode === undefined || id === namedNode);
      const rows: (SlowCommand & { readonly node: string })[] = [];
      const missingNodes: string[] = [];
      for (const { id: node, response } of selected) {
        if (response instanceof ConcordError && response.code === 'FORBIDDEN') throw response;
        const { slowest, restricted }: Partial<NodeState> =
          response instanceof ConcordError ? {} : (response as NodeState);
        if (restricted)
          throw new ConcordError('FORBIDDEN', 'slowest needs the permission `read all`', {
            details: { needs: 'read all' },
          });
        if (slowest === undefined) missingNodes.push(node);
        else rows.push(...slowest.map((slow) => ({ ...slow, node })));
      }
      return {
        result: takeSlowest(rows).map((slow) => {
          const { ms, command, client, node, group, index, since_ms: age, summary = command } = slow;
          return { ms, command, client, waits: describeWaits(slow), node, group, index, age, summary };
        }),
        ...(missingNodes.length === 0 ? {} : { notes: [`no data from ${formatList(missingNodes)}: unreachable`] }),
      };
    },
    screenResult: (rows) => rows.map(toDisplayedLogRow),
    successText: (rows) =>
      rows.length === 0
        ? 'no commands in the last hour'
        : `the slowest command of the last hour took ${formatLatency(rows[0]?.ms ?? 0)}`,
  }),
} as const;

async function openOtlpFile(path: string): Promise<FileHandle> {
  try {
    return await open(path, 'w');
  } catch (error) {
    const message = `cannot write the --otlp file, so the command was not run: ${(error as Error).message}`;
    throw new ConcordError('LOCAL_FILE', message);
  }
}

/** Returns the error message if the write fails, or '' on success. */
async function writeOtlpFile(file: FileHandle, document: object): Promise<string> {
  try {
    await file.writeFile(`${escapeHidden(redactSecrets(JSON.stringify(document)))}\n`);
    return '';
  } catch (error) {
    return (error as Error).message;
  }
}

function randomHex(bytes: number): string {
  return randomBytes(bytes).toString('hex');
}
