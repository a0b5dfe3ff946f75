/**
 * An Express application with Concord's session, rate limit and Keyv stores. Takes node addresses, prints its URL. With
 * `--memory`, the stores use `memory` durability.
 */
import type { AddressInfo } from 'node:net';
import { parseArgs } from 'node:util';
import express, { type ErrorRequestHandler } from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { ConcordRateLimitStore } from '../../../protocol/client/adapters/express-rate-limit.js';
import { ConcordSessionStore } from '../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import { connect } from '../../../protocol/client/index.js';

declare module 'express-session' {
  interface SessionData {
    user?: string;
  }
}

const WINDOW_MS = 600_000;
const { values, positionals } = parseArgs({ options: { memory: { type: 'boolean' } }, allowPositionals: true });
const options = values.memory ? ({ durability: 'memory' } as const) : {};
const cluster = await connect({ nodes: positionals, timeout_ms: 30_000 });
const app = express();

const createLimiter = (prefix: string, limit: number, skipFailedRequests: boolean) =>
  rateLimit({
    store: new ConcordRateLimitStore(cluster, { ...options, prefix }),
    windowMs: WINDOW_MS,
    limit,
    skipFailedRequests,
    standardHeaders: 'draft-8',
  });
app.get('/limited', createLimiter('all:', 100, false), (_, response) => response.send('admitted'));
app.get('/status/:code', createLimiter('successful:', 2, true), (request, response) =>
  response.sendStatus(Number(request.params['code'])),
);

const store = new ConcordSessionStore(cluster, { ...options, prefix: 'app-session:' });
app.use(session({ store, secret: 'test', resave: false, saveUninitialized: false, cookie: { maxAge: WINDOW_MS } }));
app.get('/login/:user', (request, response, next) =>
  request.session.regenerate((error) => {
    if (error) return next(error);
    request.session.user = request.params.user;
    // The automatic save would respond with 200 even if it failed.
    request.session.save((saveError) => (saveError ? next(saveError) : response.end()));
  }),
);
app.get('/me', ({ session: { user = null, cookie } }, response) =>
  response.json({ user, hasDate: cookie.expires instanceof Date }),
);
app.get('/logout', (request, response, next) =>
  request.session.destroy((error) => (error ? next(error) : response.end())),
);

const pages = new Keyv<number>(new ConcordKeyvStore(cluster, options), { namespace: 'pages' });
// Uses all three stores. Responds with the user's previous page, and stores the current one.
app.get('/page/:page', createLimiter('pages:', 1_000_000, false), async ({ session: { user }, params }, response) => {
  const previousPage = await pages.get(`${user}`);
  await pages.set(`${user}`, Number(params['page']), WINDOW_MS);
  response.json({ user, previousPage });
});

// If a session's renewal fails after the response, the default handler destroys the connection. That can abandon the
// connection's next request, whose writes would then race with those of the user's later requests.
const logLateError: ErrorRequestHandler = (error, _, response, next) =>
  response.headersSent ? process.stderr.write(`${error.stack}\n`) : next(error);
app.use(logLateError);

const server = app.listen(0, '127.0.0.1', () => {
  process.stdout.write(`http://127.0.0.1:${(server.address() as AddressInfo).port}\n`);
});
