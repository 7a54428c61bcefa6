# shellcheck shell=bash
# Shared by the scripts that build a Debian system from packages.

# The mirror that this machine gets its own packages from.
# shellcheck disable=SC2016 # apt expands $(REPO_URI), not the shell.
mirror() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | grep -v security | sort -u | head -n 1; }

# The same for security updates. Without one, it is taken to lie beside that mirror, as Debian's own does.
# shellcheck disable=SC2016
security_mirror() {
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian-Security' | sed -n 1p | grep . ||
        mirror | sed 's|/*$|-security|'
}
