#!/bin/sh
# The CronJob's program. It adds a backup to FOLDER, and only then deletes all but the newest KEEP.
# Usage: backup.sh FOLDER KEEP [FLAG...] ADDRESS
set -eu
folder=$1
keep=$2
shift 2
mkdir -p "$folder"
cd "$folder"

# A job that was killed leaves temporary files. No job runs for as long as a day.
find . -maxdepth 1 -mmin +1440 \( -name '*.tmp' -o -type d -name 'pyraft-fast-*' \) \
  -exec rm -r {} +

new=$(date -u +%Y-%m-%dT%H%M%SZ).backup
pyraft-fast backup "$@" "$new"
pyraft-fast backup --check "$new"

cluster_of() {
  pyraft-fast dump "$1" 2>/dev/null | head -n 1 | grep -Eo '^snapshot of cluster [0-9]+'
}

# Pods that have all lost their volumes found a new, empty cluster. Its backups must not push out
# those with the data, so only files of the same cluster are deleted.
cluster=$(cluster_of "$new")
count=1
for file in $(ls -r ????-??-??T??????Z.backup); do
  if [ "$file" != "$new" ] && [ "$(cluster_of "$file")" = "$cluster" ]; then
    count=$((count + 1))
    [ "$count" -le "$keep" ] || rm -v "$file"
  fi
done
