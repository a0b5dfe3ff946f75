/** The modules in protocol/client/adapters that both packages export. */
export const ADAPTERS = ['keyv', 'express-session', 'express-rate-limit', 'bullmq', 'bullmq-register', 'bull-board'];

/** Returns the path below the package name at which an adapter is exported. */
export const toSubpath = (adapter) => adapter.replace(/-register$/, '/register');

export const SHARED_MODULES = ['key-space', 'library-version'];

/** The modules of the CommonJS build: the adapters, and the modules that they share. */
export const ADAPTER_MODULES = [...ADAPTERS, ...SHARED_MODULES];
