export const KEEP_ORDER = [
  '--keep-order',
  'keep the order of each key: consumer groups that need order finish their older messages first',
] as const;

export interface KeepOrderFlags {
  readonly keepOrder?: boolean;
}
