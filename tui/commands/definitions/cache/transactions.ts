/** The `transaction` command. */
import { toProduceResult } from '../../../../protocol/client/queues/job-options.js';
import { describeValue, throwInvalid } from '../../../../protocol/client/session/arguments.js';
import { OptionNames } from '../../../../protocol/client/session/option-names.js';
import { checkPartSizes, encodeTransaction } from '../../../../protocol/client/transactions/commit.js';
import type { TransactionSpec } from '../../../../protocol/client/transactions/types.js';
import { withDecodedValue } from '../../../../protocol/coherence/wire.js';
import { isPlainObject } from '../../../../protocol/encoding/codec.js';
import { encodeValue } from '../../../../protocol/encoding/user-value.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { type DeliveryReceipt, formatReceipt, parseReceipt } from '../../../../protocol/schema/receipt.js';
import type { AddResult } from '../../../../protocol/schema/services/queues/jobs.js';
import { TRANSACTION } from '../../../../protocol/schema/services/transactions.js';
import { findTransactionProblem } from '../../../../protocol/schema/transaction-rules.js';
import { outcomeOf } from '../../../connection/command-call.js';
import { readJsonFile } from '../body-file.js';
import { defineCommand } from '../define-command.js';
import { checkNativeJobs, PRODUCE_ADVICE, refuseBullMQDeliveries } from '../queues/bullmq-queues.js';
import { requireSameCluster } from '../queues/messages.js';
import { omitUsualColumns } from '../screen-columns.js';

const ACK_NAMES = new OptionNames('an ack of a transaction', { receipt: true, result: true }, { message: 'receipt' });
const EMPTY_FIELDS = { version: null, id: null, duplicate: null };

interface ReceiptAck {
  readonly receipt: DeliveryReceipt;
  readonly result: Buffer | null;
}

interface TransactionRow {
  readonly action: keyof TransactionSpec;
  readonly name: string;
  readonly version: number | null;
  readonly id: number | null;
  readonly duplicate: boolean | null;
}

export const TRANSACTION_COMMANDS = {
  transaction: defineCommand({
    section: 'cache',
    arguments: [
      {
        name: 'transaction',
        kind: 'value',
        placeholder: 'json',
        help: 'the parts of the transaction, as JSON: {check, set, delete, produce, ack}; omit it with --file',
        replacedByFlag: 'file',
      },
    ],
    flags: [{ name: 'file', kind: 'path', help: 'read the transaction from this local JSON file' }],
    supportsFence: true,
    effect: 'changes',
    returns: '[{action, name, version, id, duplicate}]',
    help: 'change keys, and add or acknowledge jobs, all or nothing',
    details: [
      'All keys and queues must share a {tag}. If a check does not hold, nothing changes, and the command fails with CONFLICT. Each part is an optional list:',
      '`check`: {key, version} or {key, value}. Version 0 means that the key must not exist.',
      '`set`: {key, value}, with the options `expire_ms` and `evictable`.',
      '`delete`: the names of keys.',
      '`produce`: {queue, body}, with the job options of the library, such as `priority` and `delay_ms`.',
      '`ack`: receipts from `consume`, or {receipt, result} to store a job result.',
      'The result has one row per item. `name` is its key, queue or receipt, `version` is the new version of a key that was set, and `id` is the message ID of a job.',
    ].join('\n'),
    examples: [
      'transaction {set: [{key: "a{x}", value: 1}], delete: ["b{x}"]}',
      'transaction {check: [{key: "a{x}", value: 1}], produce: [{queue: "mail{x}", body: 7}]}',
      'transaction --file order.json',
    ],
    tooManyArgumentsMessage:
      '`transaction` takes one JSON object or --file. In a shell, put the object in single quotes',
    format: 'rows',
    async run({ arguments: { transaction }, flags: { file } }, call) {
      const { checks, writes, acks, jobs } = parseTransaction(
        file === undefined ? transaction : await readJsonFile(file, call),
      );
      // The library acknowledges only its own message objects, but a receipt can come from another process.
      const deliveries = acks.map(
        ({ receipt, result }) => [receipt.queue, receipt.id, receipt.delivery, result] as const,
      );
      const fields = { checks, writes, acks: deliveries, jobs };
      const [key] = checks[0] ?? writes[0] ?? deliveries[0] ?? jobs[0] ?? [];
      if (key === undefined)
        throwInvalid('the transaction is empty: add an item to check, set, delete, produce or ack');
      const problem = findTransactionProblem(key, fields);
      if (problem !== undefined) throwInvalid(problem);
      const cluster = await call.cluster();
      for (const { receipt } of acks) requireSameCluster(receipt, cluster);
      await checkNativeJobs(
        jobs.map(([queue]) => queue),
        PRODUCE_ADVICE,
        call,
      );
      await refuseBullMQDeliveries(
        deliveries.map(([queue]) => queue),
        call,
      );
      const response = await cluster
        .command('transaction.commit', TRANSACTION.toTuple(fields), { ...call.callOptions(call.node), key })
        .catch((error: unknown) => Promise.reject(withDecodedValue(error)));
      const [versions, added] = response.value;
      return outcomeOf(response, [
        ...checks.map(([name]) => toRow('check', name)),
        ...writes.map(([name, value], i) =>
          value === null ? toRow('delete', name) : toRow('set', name, { version: versions[i] ?? null }),
        ),
        ...jobs.map(([queue], i) => {
          const { id, duplicate } = toProduceResult(added[i] as AddResult);
          return toRow('produce', queue, { id, duplicate });
        }),
        ...acks.map(({ receipt }) => toRow('ack', formatReceipt(receipt), { id: receipt.id })),
      ]);
    },
    successText: () => 'committed the transaction',
    showsResultRows: true,
    screenResult: (rows) => omitUsualColumns(rows, EMPTY_FIELDS),
    settledDeliveries: (_, rows) => rows.flatMap(({ action, name }) => (action === 'ack' && parseReceipt(name)) || []),
  }),
} as const;

/** The library validates all parts except the acks, which are receipts in the CLI. */
function parseTransaction(input: unknown) {
  if (!isJsonObject(input))
    throw new ConcordError(
      'USAGE',
      `expected a JSON object such as {set: [{key: "a", value: 1}]}, got ${describeValue(input)}. To read a file, use --file`,
    );
  const { ack, ...spec } = input;
  const ackItems = ack ?? [];
  if (!Array.isArray(ackItems)) throwInvalid(`\`ack\` of a transaction must be an array, got ${describeValue(ack)}`);
  const parts = { ...encodeTransaction(spec), acks: ackItems.map(parseAck) };
  checkPartSizes(parts);
  return parts;
}

function parseAck(item: unknown): ReceiptAck {
  const { receipt: text, result } = isJsonObject(item)
    ? ACK_NAMES.checkExact(item)
    : { receipt: item, result: undefined };
  const receipt = typeof text === 'string' ? parseReceipt(text) : undefined;
  if (receipt === undefined)
    throwInvalid(`an ack needs a receipt from \`consume\`, such as "s7.jobs.1042.1", got ${describeValue(text)}`);
  return { receipt, result: result === undefined ? null : encodeValue(result) };
}

function isJsonObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}

function toRow(action: TransactionRow['action'], name: string, fields?: Partial<TransactionRow>): TransactionRow {
  return { action, name, ...EMPTY_FIELDS, ...fields };
}
