//! Released structs of options. Each stands for some of the options of a command, and takes their
//! flags, variables, defaults and help from the one definition of that command.

use std::net::SocketAddr;
use std::time::Duration;

use clap::builder::{Resettable, Str};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, Error};

/// Defines a released struct with its `clap::Args`, and its conversion `into` the options of the command.
/// Each field begins with its [`Field`], and has the name that it has there. The braces at the end
/// have the values of the other options.
#[doc(hidden)]
#[macro_export]
macro_rules! released_args {
    (
        #[doc = $about:literal]
        $(#[$attribute:meta])*
        pub struct $name:ident { $($kind:ident $field:ident: $type:ty,)* }
        into $options:ty { $($others:tt)* }
    ) => {
        #[doc = $about]
        $(#[$attribute])*
        pub struct $name {
            $(
                #[doc = "As the command's option of this name."]
                pub $field: $type,
            )*
        }

        const _: () = {
            use clap::{ArgGroup, ArgMatches, Args, Command, Error, FromArgMatches, Id};
            use $crate::args::{self, Field};

            impl From<$name> for $options {
                fn from(args: $name) -> Self {
                    Self { $($field: args.$field.into(),)* $($others)* }
                }
            }

            fn augment(mut command: Command, all: &Command) -> Command {
                $(command = <args::$kind as Field<$type>>::define(command, all, stringify!($field));)*
                let is_flag = |id: &&str| all.get_arguments().any(|it| it.get_id() == id);
                let flags = [$(stringify!($field)),*].into_iter().filter(is_flag);
                let group = ArgGroup::new(stringify!($name)).multiple(true).args(flags);
                command.group(group).about($about.trim().trim_end_matches('.')).long_about(None)
            }

            impl Args for $name {
                fn group_id() -> Option<Id> {
                    Some(stringify!($name).into())
                }

                fn augment_args(command: Command) -> Command {
                    augment(command, &<$options>::augment_args(Command::new("all")))
                }

                fn augment_args_for_update(command: Command) -> Command {
                    augment(command, &<$options>::augment_args_for_update(Command::new("all")))
                }
            }

            impl FromArgMatches for $name {
                fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
                    Ok(Self {
                        $($field: <args::$kind as Field<$type>>::read(matches, stringify!($field))?,)*
                    })
                }

                fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
                    $(<args::$kind as Field<$type>>::update(&mut self.$field, matches, stringify!($field))?;)*
                    Ok(())
                }
            }
        };
    };
}

/// How the command line gives a field of type `T` its value.
pub trait Field<T> {
    fn read(matches: &ArgMatches, id: &str) -> Result<T, Error>;

    /// Adds the flag to `command`, as `all` defines it.
    fn define(command: Command, all: &Command, id: &str) -> Command {
        let flag = all.get_arguments().find(|flag| flag.get_id() == id);
        let flag = flag.expect("the conversion has a field of this name").clone();
        let heading = command.get_next_help_heading().map(|it| Str::from(it.to_owned()));
        command.arg(flag.display_order(None).help_heading(Resettable::from(heading)))
    }

    fn update(value: &mut T, matches: &ArgMatches, id: &str) -> Result<(), Error> {
        if matches.contains_id(id) {
            *value = Self::read(matches, id)?;
        }
        Ok(())
    }
}

/// A flag that has a value, if only its default.
#[non_exhaustive]
pub struct Required;

impl<T: Clone + Send + Sync + 'static> Field<T> for Required {
    fn read(matches: &ArgMatches, id: &str) -> Result<T, Error> {
        let missing = || {
            let message = format!("the following required argument was not provided: {id}");
            Error::raw(ErrorKind::MissingRequiredArgument, message)
        };
        matches.get_one(id).cloned().ok_or_else(missing)
    }
}

/// A flag whose field has no room for the host name that the command accepts.
#[non_exhaustive]
pub struct Numeric;

impl Field<SocketAddr> for Numeric {
    fn read(matches: &ArgMatches, id: &str) -> Result<SocketAddr, Error> {
        Required::read(matches, id)
    }

    fn define(command: Command, all: &Command, id: &str) -> Command {
        <Required as Field<SocketAddr>>::define(command, all, id)
            .mut_arg(id, |flag| flag.value_parser(clap::value_parser!(SocketAddr)))
    }
}

/// The balancer's `--try-timeout`, whose field has no room for the command's default.
#[non_exhaustive]
pub struct TryTimeout;

impl Field<Duration> for TryTimeout {
    fn read(matches: &ArgMatches, id: &str) -> Result<Duration, Error> {
        Required::read(matches, id)
    }

    fn define(command: Command, all: &Command, id: &str) -> Command {
        let help = "How long to wait for a node's response before trying another node (e.g. 3s); at \
            most half of --request-timeout";
        <Required as Field<Duration>>::define(command, all, id)
            .mut_arg(id, |flag| flag.default_value("3s").help(help))
    }
}

/// A flag that may have no value.
#[non_exhaustive]
pub struct Optional;

impl<T: Clone + Send + Sync + 'static> Field<Option<T>> for Optional {
    fn read(matches: &ArgMatches, id: &str) -> Result<Option<T>, Error> {
        Ok(matches.get_one(id).cloned())
    }
}

/// A flag with any number of values.
#[non_exhaustive]
pub struct List;

impl<T: Clone + Send + Sync + 'static> Field<Vec<T>> for List {
    fn read(matches: &ArgMatches, id: &str) -> Result<Vec<T>, Error> {
        Ok(matches.get_many(id).into_iter().flatten().cloned().collect())
    }
}

/// A struct with flags of its own.
#[non_exhaustive]
pub struct Flattened;

impl<T: Args> Field<T> for Flattened {
    fn read(matches: &ArgMatches, _: &str) -> Result<T, Error> {
        T::from_arg_matches(matches)
    }

    fn define(command: Command, _: &Command, _: &str) -> Command {
        T::augment_args(command)
    }

    fn update(value: &mut T, matches: &ArgMatches, _: &str) -> Result<(), Error> {
        value.update_from_arg_matches(matches)
    }
}
