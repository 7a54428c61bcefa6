# shellcheck shell=bash
# Shared by the scripts that build a Debian system from packages.

# The mirror that this machine gets its own packages from.
# shellcheck disable=SC2016 # apt expands $(REPO_URI), not the shell.
mirror() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | grep -v security | sort -u | head -n 1; }
