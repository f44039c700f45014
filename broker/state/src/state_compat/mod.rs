//! The released types and methods of this crate. Only conversions and forwarders are here, and the
//! other layers do not use them.

/// Defines public methods that call others: `name(arguments) -> Result = path.to.method;`. With
/// `try`, the result is wrapped in a `Result` with the public `Error`.
#[macro_export]
macro_rules! forward {
    (try async $type:ty {
        $($name:ident($($arg:ident: $of:ty),*) -> $ok:ty = $($to:ident).+;)*
    }) => {
        impl $type {$(
            pub async fn $name(&self, $($arg: $of),*) -> Result<$ok, Error> {
                Ok(self.$($to).+($($arg),*).await?)
            }
        )*}
    };
    (try $type:ty { $($name:ident($($arg:ident: $of:ty),*) -> $ok:ty = $($to:ident).+;)* }) => {
        impl $type {$(
            pub fn $name(&self, $($arg: $of),*) -> Result<$ok, Error> {
                Ok(self.$($to).+($($arg),*)?)
            }
        )*}
    };
    ($type:ty { $($name:ident($($arg:ident: $of:ty),*) $(-> $out:ty)? = $($to:ident).+;)* }) => {
        impl $type {$(
            #[doc(hidden)]
            pub fn $name(&self, $($arg: $of),*) $(-> $out)? {
                self.$($to).+($($arg),*)
            }
        )*}
    };
}

/// Defines a released enum, and its conversions to and from its private successor, which has the
/// same variants and more. The arms after `newer` convert those further variants.
#[macro_export]
macro_rules! released_enum {
    (
        $(#[$meta:meta])*
        $enum:ident = $current:ident {
            $($name:ident $(($value:ident: $type:ty))? $({ $($field:ident: $of:ty),* })?,)*
        }
        newer { $($newer:pat => $closest:expr,)* }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum $enum {
            $($name $(($type))? $({ $($field: $of),* })?,)*
        }

        impl From<$enum> for $current {
            fn from(released: $enum) -> Self {
                match released {
                    $($enum::$name $(($value))? $({ $($field),* })? =>
                        Self::$name $(($value.into()))? $({ $($field),* })?,)*
                }
            }
        }

        impl From<$current> for $enum {
            fn from(current: $current) -> Self {
                match current {
                    $($current::$name $(($value))? $({ $($field),* })? =>
                        Self::$name $(($value.into()))? $({ $($field),* })?,)*
                    $($newer => $closest,)*
                }
            }
        }
    };
}

pub mod machine;
mod methods;
pub mod outcome;
