/** Counts and drops a bucket. Both read all of its keys, so they run only on request. */
import { useState } from "preact/hooks";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { ErrorState } from "../../components/states.tsx";
import { type BucketRef, countKeys, dropBucket } from "./requests.ts";

interface BucketActionsProps {
  readonly bucket: BucketRef;
  readonly onDropped: () => void;
}

export function BucketActions({ bucket: ref, onDropped }: BucketActionsProps) {
  const { bucket } = ref;
  const { run, isRunning, error } = useAction();
  const [count, setCount] = useState<number>();
  const [isConfirming, setConfirming] = useState(false);
  const keys = `${count?.toLocaleString("en")} ${count === 1 ? "key" : "keys"}`;
  return (
    <>
      <div class="row">
        <Button disabled={isRunning} onClick={() => run(() => countKeys(ref).then(setCount))}>
          Count keys
        </Button>
        <Button disabled={isRunning} onClick={() => setConfirming(true)}>
          Drop bucket
        </Button>
        <span class="muted" aria-live="polite">
          {isRunning ? "Working…" : count !== undefined && `${bucket} has ${keys}.`}
        </span>
      </div>
      <ErrorState error={error} />
      {isConfirming && (
        <ConfirmDialog
          title={`Drop ${bucket}?`}
          confirmLabel="Delete all keys"
          onConfirm={() => run(() => dropBucket(bucket).then(onDropped))}
          onClose={() => setConfirming(false)}
        >
          All keys and settings of this bucket are deleted. Keep this page open until it is done.
        </ConfirmDialog>
      )}
    </>
  );
}
