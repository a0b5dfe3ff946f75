/** The shape of a batch file, as zod checks it. What the parts mean together is checked by `compile.ts`. */
import * as z from 'zod';
import { CODES, isErrorCode } from '../../protocol/errors.js';
import { nearest } from '../grammar/nearest.js';
import { isPattern, patternOf } from './expectation.js';
import { fieldProblem } from './fields.js';
import { BATCH_LIMITS } from './limits.js';
import { didYouMean } from './source.js';
import { NAME } from './template.js';

/** Version of the format that is read here. */
export const BATCH_VERSION = 1;

const NAME_RULE = 'expected a variable name of letters, digits and _ that does not start with a digit';
const CLIENT_RULE = `expected a client name of 1 to ${BATCH_LIMITS.name_length_max} letters, digits, dots, underscores or hyphens`;
const CODE_RULE = 'expected an error code such as NO_LEADER, or a list of error codes';
const NUMBER_RULE = `expected a number, or a \${variable}`;
const NODES_MAX = BATCH_LIMITS.nodes_max;
const TEMP_RULE = `expected true, or { nodes: N } with N from 1 to ${NODES_MAX}`;
const STEP_RULE = 'expected a command, or a step with one of the keys run, do, barrier, sleep or vanish';
const FAULTS_RULE = 'expected hold-writes, which makes a killed node lose its unsynced writes, as in a power failure';
const DRILL_RULE = 'expected drill settings, such as { outage: 5s, durability: quorum }';
const ADDRESS_RULE = 'expected node addresses, as host:port,host:port or as a list';

const text = (rule: string) => z.string({ error: rule }).min(1, { error: rule });
const clientName = text(CLIENT_RULE)
  .regex(/^[A-Za-z0-9][A-Za-z0-9._-]*$/, { error: CLIENT_RULE })
  .max(BATCH_LIMITS.name_length_max, { error: CLIENT_RULE });
/** A duration, count or number: as it stands or by a variable. */
const quantity = (rule: string) => z.union([z.number(), z.string().min(1)], { error: rule });
const duration = quantity('expected a duration such as 200ms, 5s or 2m');
const count = quantity(`expected an integer, or a \${variable}`);

const code = z.string({ error: CODE_RULE }).superRefine((given, context) => {
  if (isErrorCode(given)) return;
  const codes = Object.keys(CODES).map((one) => one.toLowerCase());
  const advice = didYouMean(given.toLowerCase(), codes, (one) => one.toUpperCase());
  context.addIssue({ code: 'custom', message: `unknown error code ${given}${advice}` });
});
const field = z
  .string({ error: 'expected the path of a reply field, such as result.id' })
  .superRefine((path, context) => {
    const problem = fieldProblem(path);
    if (problem !== null) context.addIssue({ code: 'custom', message: problem });
  });
const pattern = z.string({ error: 'expected a regular expression, such as /^job-/' }).superRefine((source, context) => {
  try {
    // Variables are filled in later: a letter stands in for each.
    patternOf(source.replace(/\$\{\w+\}/g, 'x'));
  } catch (error) {
    context.addIssue({ code: 'custom', message: (error as Error).message });
  }
});
const bound = z.union([z.number(), z.string().regex(/^\$\{\w+\}$/, { error: NUMBER_RULE })], { error: NUMBER_RULE });

const conditions = {
  field: field.optional(),
  equals: z.unknown().optional(),
  not: z.unknown().optional(),
  match: pattern.optional(),
  in: z
    .array(z.unknown(), { error: 'expected a list of values' })
    .min(1, { error: '`in` needs at least one value' })
    .optional(),
  above: bound.optional(),
  below: bound.optional(),
};

const isEmpty = z.boolean({ error: 'expected true or false' }).optional();
const noCondition = '`field` needs a condition: equals, not, match, in, above or below';
const hasCondition = (given: object) =>
  !('field' in given) || Object.keys(given).some((key) => key !== 'field' && key in conditions);

const condition = z.strictObject({ ...conditions, empty: isEmpty }).refine(hasCondition, { error: noCondition });
const expectation = z
  .strictObject({
    ...conditions,
    empty: isEmpty,
    error: z.union([code, z.array(code, { error: CODE_RULE }).min(1)], { error: CODE_RULE }).optional(),
    all: z
      .array(condition, { error: 'expected a list of conditions' })
      .min(1, { error: '`all` needs at least one condition' })
      .optional(),
  })
  .refine(hasCondition, { error: noCondition });

/** A map is conditions; a text between slashes is a pattern; anything else is the value. */
const expected = z.unknown().transform((given, context) => {
  if (typeof given === 'string' && isPattern(given)) return passed(expectation, { match: given }, context);
  const isMap = given instanceof Object && !Array.isArray(given);
  return passed(expectation, isMap ? given : { equals: given }, context);
});

const repeat = { repeat: count.optional(), pace: duration.optional() };

/** Values by variable name. The result is a Map, because `z.record` silently drops the name `__proto__`. */
function variables<T extends z.ZodType>(value: T, error: string) {
  const toMap = (given: unknown) =>
    given instanceof Object && Object.getPrototypeOf(given) === Object.prototype
      ? new Map(Object.entries(given))
      : given;
  const name = z.string().refine((given) => NAME.test(given), { error: NAME_RULE, params: { isKey: true } });
  return z.preprocess(toMap, z.map(name, value, { error }));
}

const runStep = z.strictObject({
  run: text('expected a command as typed at the prompt, quoted if YAML requires it'),
  expect: expected.optional(),
  capture: variables(field, 'expected a map from variable names to reply fields, such as { id: result.id }').optional(),
  within: duration.optional(),
  as: text('expected the name of a client').optional(),
  ...repeat,
});

const doStep = z.strictObject({
  get do() {
    return steps;
  },
  as: text('expected the name of a client').optional(),
  ...repeat,
});

const barrierStep = z.strictObject({ barrier: text('expected the name of a barrier') });
const sleepStep = z.strictObject({ sleep: duration });
const vanishStep = z.strictObject({ vanish: text('expected the name of a client') });

/** A step as it is written. */
export type RawStep =
  | z.infer<typeof runStep>
  | { do: RawStep[]; as?: string | undefined; repeat?: number | string | undefined; pace?: number | string | undefined }
  | z.infer<typeof barrierStep>
  | z.infer<typeof sleepStep>
  | z.infer<typeof vanishStep>;

const KINDS = { run: runStep, do: doStep, barrier: barrierStep, sleep: sleepStep, vanish: vanishStep } as const;

const step: z.ZodType<RawStep> = z.unknown().transform((given, context) => {
  if (typeof given === 'string' && given !== '') return { run: given };
  const keys = given instanceof Object && !Array.isArray(given) ? Object.keys(given) : [];
  const kinds = Object.entries(KINDS).filter(([name]) => keys.includes(name));
  const [kind] = kinds;
  if (kind !== undefined && kinds.length === 1) return passed(kind[1] as z.ZodType<RawStep>, given, context);
  const broken = keys.some((key) => key.includes('(') || key.includes('{'));
  const meant = keys.map((key) => nearest(key, Object.keys(KINDS))).find((name) => name !== undefined);
  const rule =
    kinds.length > 1
      ? `a step can have only one of the keys ${kinds.map(([name]) => name).join(' and ')}`
      : `${STEP_RULE}${meant === undefined ? '' : `; did you mean ${meant}?`}`;
  context.addIssue({
    code: 'custom',
    message: broken ? `${rule}; put quotes around a command that contains ": "` : rule,
  });
  return z.NEVER;
});

const steps = z.array(step, { error: 'expected a list of steps' }).min(1, { error: 'expected at least one step' });

const nodeCount = z.int({ error: TEMP_RULE }).min(1, { error: TEMP_RULE }).max(NODES_MAX, { error: TEMP_RULE });
const client = z.strictObject({
  name: clientName,
  count: count.optional(),
  ttl: duration.optional(),
  steps: steps.optional(),
  finally: steps.optional(),
});

/** A batch file. */
export const batchSchema = z.strictObject({
  version: z.literal(BATCH_VERSION),
  name: text('expected a name for the batch')
    .max(BATCH_LIMITS.name_length_max, {
      error: `the batch name can have at most ${BATCH_LIMITS.name_length_max} characters`,
    })
    .optional(),
  description: z.string({ error: 'expected a string' }).optional(),
  connect: z.union([text(ADDRESS_RULE), z.array(text(ADDRESS_RULE)).min(1)], { error: ADDRESS_RULE }).optional(),
  temp: z.union([z.boolean(), z.strictObject({ nodes: nodeCount })], { error: TEMP_RULE }).optional(),
  faults: z.literal('hold-writes', { error: FAULTS_RULE }).optional(),
  drill: z
    .strictObject(
      {
        outage: duration.optional(),
        size: count.optional(),
        durability: z.enum(['memory', 'quorum'], { error: 'expected memory or quorum' }).optional(),
      },
      { error: DRILL_RULE },
    )
    .optional(),
  vars: variables(z.unknown(), 'expected a map from variable names to values, such as { jobs: 5 }').optional(),
  clients: z
    .array(client, { error: 'expected a list of clients' })
    .min(1, { error: 'expected at least one client' })
    .optional(),
  steps: steps.optional(),
  finally: steps.optional(),
});

/** A batch file as it is written. */
export type RawBatch = z.infer<typeof batchSchema>;
export type RawClient = z.infer<typeof client>;
export type RawRunStep = z.infer<typeof runStep>;

/** What `schema` makes of a value; its complaints become those of `context`, at their places. */
function passed<T>(schema: z.ZodType<T>, given: unknown, context: z.RefinementCtx): T {
  const result = schema.safeParse(given);
  if (result.success) return result.data;
  for (const issue of result.error.issues) context.addIssue({ ...issue } as Parameters<typeof context.addIssue>[0]);
  return z.NEVER;
}
