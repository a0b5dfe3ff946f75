/**
 * Notes about arguments that are valid but probably not what the user meant, such as the key in `write city, Oslo`.
 * They are not errors, because scripts can rely on such arguments. Quoting an argument states that it is intended.
 */
import { LOCK_MODE_WORDS, type LockMode } from '../../protocol/schema/services/locks.js';
import type { ArgumentKind, ArgumentSpec, FlagSpec } from './command-spec.js';
import { TYPOGRAPHIC_QUOTE } from './json.js';
import { lexArgument, type Token, textOf } from './lexer.js';
import { quoteTruncated } from './usage-error.js';
import { getValueWarnings } from './value.js';

/** A token, and the argument or flag that it was read as. */
export interface TokenUse {
  readonly token: Token;
  readonly parameter: Pick<ArgumentSpec | FlagSpec, 'name' | 'kind'>;
}

const NAME_KINDS: readonly ArgumentKind[] = ['queue', 'key', 'lock', 'locks', 'semaphore', 'glob', 'file', 'texts'];
/** The other kinds that accept any text. All remaining kinds reject stray characters with an error. */
const TEXT_KINDS: readonly ArgumentKind[] = ['value', 'text', 'path', 'pairs', 'fence'];

/** Returns at most one note for each token. */
export function findMisreadNotes(uses: readonly TokenUse[]): string[] {
  const locks = uses.filter(({ parameter }) => parameter.kind === 'locks');
  const lastValueStart = uses.findLast(({ parameter }) => parameter.kind === 'value')?.token.start ?? -1;
  return uses.flatMap((use) => {
    const { token, parameter } = use;
    if (!NAME_KINDS.includes(parameter.kind) && !TEXT_KINDS.includes(parameter.kind)) return [];
    const note =
      (parameter.kind === 'value' ? getValueWarnings(token)[0] : undefined) ??
      describeInvisibleCharacter(token) ??
      describeSingleQuotes(use) ??
      (locks.length > 1 && locks.includes(use) ? describeExtraLock(token, locks.indexOf(use)) : undefined) ??
      describePunctuation(use, token.start < lastValueStart);
    return note ?? [];
  });
}

/** Characters that look like a space or like nothing. Tabs, and the joiners of emoji and scripts, are intended. */
export const INVISIBLE_CHARACTERS =
  /(?![\t\n\r])[\p{Cc}\u00a0\u00ad\u2007\u200b\u200e\u200f\u202a-\u202f\u2060\u2066-\u2069\ufeff]/gu;

function describeInvisibleCharacter(token: Token): string | undefined {
  const stored = token.form === 'brackets' ? JSON.stringify(token.value) : textOf(token);
  const character = [...new Set(token.text.match(INVISIBLE_CHARACTERS))].find((item) => stored.includes(item));
  if (character === undefined) return undefined;
  const code = character.charCodeAt(0).toString(16).padStart(4, '0');
  const kind = /[\u00a0\u2007\u202f]/.test(character) ? 'a no-break space' : 'an invisible or control character';
  return `${quoteTruncated(stored)} contains ${kind} (U+${code.toUpperCase()}): retype it, or write \\u${code} inside quotes if it is intended`;
}

/** A shell passes on what is between single quotes unchanged, so a line that is copied from one can differ here. */
function describeSingleQuotes({ token, parameter }: TokenUse): string | undefined {
  if (token.form !== 'string' || !token.text.startsWith("'")) return undefined;
  if (token.text.replace(/\\['\\]/g, '').includes('\\'))
    return 'a backslash starts an escape sequence such as \\n, also in single quotes: write \\\\ for a backslash';
  const form = parameter.kind === 'value' ? lexArgument(textOf(token))?.form : undefined;
  if (form === undefined || form === 'bare') return undefined;
  return 'the JSON in single quotes is stored as a string: to store the value that it describes, omit the single quotes';
}

const MODE_BY_WORD: readonly (readonly [RegExp, LockMode])[] = [
  [/^(?:shared?|sh|read(?:er|-?only)?|ro)$/i, 's'],
  [/^(?:exclusive(?:ly)?|excl?|writer?|read-?write|rw)$/i, 'x'],
  [/^(?:update|upgrade?able)$/i, 'u'],
];
const MODE_BY_LETTER: Readonly<Record<string, LockMode>> = { s: 's', r: 's', x: 'x', w: 'x', u: 'u' };
const FLAG_WITHOUT_DASHES =
  /^(?:mode|wait|hold|delay|note|timeout|ttl)(?:$|=|:(?:$|\d+[a-z]+$|(?:[sux]|shared|update|exclusive)$))|^\d+(?:ms|[smhd])?$/i;
const FILLER = /^(?:locks?|and|as|for|in|on|with|@.*|[^\p{L}\p{N}]+)$/iu;

/** Every argument of `acquire` is a lock, so a word that is meant as something else takes one more lock. */
function describeExtraLock({ form, text }: Token, index: number): string | undefined {
  if (form !== 'bare') return undefined;
  const letter = index > 0 && text.length === 1 ? MODE_BY_LETTER[text.toLowerCase()] : undefined;
  const mode = letter ?? MODE_BY_WORD.find(([pattern]) => pattern.test(text))?.[1];
  const subject = `${quoteTruncated(text)} is taken as the name of a separate lock`;
  if (mode !== undefined) return `${subject}: to choose the lock mode, use --mode ${LOCK_MODE_WORDS[mode]}`;
  if (index > 0 && FLAG_WITHOUT_DASHES.test(text))
    return `${subject}: options are flags, as in --mode shared --wait 5s`;
  return FILLER.test(text) ? `${subject}: list only lock names, and quote this one if it is intended` : undefined;
}

/** What is included in an argument by mistake, and what to do instead. */
type StrayPunctuation = readonly [pattern: RegExp, subject: string, advice: string];

const STRAY_PUNCTUATION: readonly StrayPunctuation[] = [
  [/[,，]$|^,/, 'the comma', 'separate arguments with spaces'],
  [/[;；]$/, 'the semicolon', 'end a command without one'],
  [/^[(（]|^[^(（]*[)）]$/, 'the parenthesis', 'put parentheses around all arguments or none'],
  [
    /^['`´]|^[^"]*"$|^[^']*[^'s]'$|^[a-z]'.*'$|^[a-z]".*"$|^\\".*\\"$|^\\'/,
    'the quote',
    'put a pair of " or \' around the whole string',
  ],
  [/^=/, 'the equals sign', 'separate arguments with spaces only'],
];
const WORD_PROCESSOR_PUNCTUATION: readonly StrayPunctuation[] = [
  [TYPOGRAPHIC_QUOTE, 'the typographic quote', 'use straight quotes (") to delimit a string'],
  [/^[\u2010-\u2015\u2212]./, 'the typographic dash', 'type -- before a flag and - before a number'],
];
const STRAY_IN_NAME: readonly StrayPunctuation[] = [
  [/^-[a-z]/i, 'the dash', 'start a flag with --'],
  [/^<.*>$/, 'the pair of angle brackets', 'omit it'],
];
const STRAY_BEFORE_VALUE: StrayPunctuation = [/[=:]$/, 'the last character', 'separate arguments with spaces only'];
const STRAY_BY_KIND: Readonly<Partial<Record<ArgumentKind, StrayPunctuation>>> = {
  locks: [/,/, 'the comma', 'separate locks with spaces'],
  pairs: [/=["'‘“]/, 'the quote', 'put the quotes around the whole name=value pair'],
};

/** True if unquoted `text` has punctuation that any argument gets a note for. */
export function hasStrayPunctuation(text: string): boolean {
  return STRAY_PUNCTUATION.some(([pattern]) => pattern.test(text));
}

function describePunctuation({ token, parameter }: TokenUse, precedesValue: boolean): string | undefined {
  if (token.form !== 'bare') return undefined;
  const isName = NAME_KINDS.includes(parameter.kind);
  const rules = [
    ...STRAY_PUNCTUATION,
    ...WORD_PROCESSOR_PUNCTUATION,
    ...(isName ? STRAY_IN_NAME : []),
    isName && precedesValue ? STRAY_BEFORE_VALUE : undefined,
    STRAY_BY_KIND[parameter.kind],
    [new RegExp(`^${parameter.name}=`), `${parameter.name}=`, 'pass arguments by position'] as const,
  ];
  const [_pattern, subject, advice] = rules.find((rule) => rule?.[0].test(token.text)) ?? [];
  if (subject === undefined) return undefined;
  return `${subject} is part of the ${isName ? 'name' : 'value'} ${quoteTruncated(token.text)}: ${advice}, or quote the argument if it is intended`;
}
